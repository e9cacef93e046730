//! What is tested of each recipe and of each mistake.

use kafka_troupe::testkit::{Cause, Failure, Simulation};
use troupe_stories::{Group, exposes};

use crate::checks::Damage;

/// The kinds of group in which a partition has one owner.
pub const OWNING_GROUPS: &[Group] =
    &[Group::Classic, Group::Static, Group::Consumer, Group::ZooKeeper, Group::Bridge];
/// The kinds of group that have transactions.
pub const BROKER_GROUPS: &[Group] = &[Group::Classic, Group::Static, Group::Consumer];

/// An application that follows the manual.
pub struct Recipe {
    pub simulation: fn(Group) -> Simulation,
    /// The kind of group in the short test.
    pub usual_group: Group,
    pub groups: &'static [Group],
}

impl Recipe {
    pub fn check_briefly(&self) {
        (self.simulation)(self.usual_group).stories(4).check();
    }

    pub fn check_in_each_group(&self) {
        let seed = troupe_audit::seed(1);

        for group in self.groups {
            println!("{group:?}:");
            (self.simulation)(*group).seed(seed).stories(30).check();
        }
    }
}

/// An application that ignores a warning of the manual.
pub struct Mistake {
    pub wrong: Simulation,
    /// The same application without the mistake.
    pub corrected: Simulation,
    pub damage: Damage,
    /// The shrunk story must have one of these faults. If there are none, the mistake needs no fault.
    pub triggers: &'static [&'static str],
    /// A shrunk story that exposes the mistake, which spares the quick test the search.
    pub line: &'static str,
}

impl Mistake {
    pub fn replay(&self) {
        // A change of Troupe's timing can outdate the line. The search must then find another story.
        let Err(failure) = self.wrong.try_replay(self.line) else { return self.search() };
        self.assert_reason(&failure);

        self.corrected.try_replay(self.line).unwrap();
    }

    pub fn search(&self) {
        let failure = exposes(&self.wrong);
        println!("{failure}");
        self.assert_reason(&failure);

        self.corrected.try_replay(&failure.replay_line()).unwrap();
    }

    fn assert_reason(&self, failure: &Failure) {
        assert_eq!(failure.cause(), Cause::Check, "{failure}");
        assert!(failure.to_string().contains(self.damage.heading()), "expected {:?}: {failure}", self.damage);

        if self.triggers.is_empty() {
            assert_eq!(failure.faults(), 0, "{failure}");
            return;
        }

        let line = failure.replay_line();
        let has_fault = self.triggers.iter().any(|fault| line.contains(&format!("{fault}/")));

        // the second member's start is a join too
        let is_triggered = has_fault || (self.triggers.contains(&"join") && line.contains("members=2"));
        assert!(is_triggered, "expected one of {:?}: {failure}", self.triggers);
    }
}

/// Declares a module with the tests of a [`Recipe`].
macro_rules! recipe {
    ($(#[$rule:meta])+ $name:ident, $recipe:expr) => {
        $(#[$rule])+
        mod $name {
            use super::*;

            #[test]
            fn passes_a_few_stories() {
                $recipe.check_briefly();
            }

            #[test]
            #[ignore = "long run"]
            fn passes_further_stories_in_each_kind_of_group() {
                $recipe.check_in_each_group();
            }
        }
    };
}

/// Declares a module with the tests of a [`Mistake`].
macro_rules! mistake {
    ($(#[$rule:meta])+ $name:ident, $mistake:expr) => {
        $(#[$rule])+
        mod $name {
            use super::*;

            #[test]
            fn fails_a_story_that_its_correction_passes() {
                $mistake.replay();
            }

            #[test]
            #[ignore = "long run"]
            fn is_exposed_by_the_search() {
                $mistake.search();
            }
        }
    };
}

pub(crate) use {mistake, recipe};
