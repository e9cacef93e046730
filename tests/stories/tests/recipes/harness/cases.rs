//! What is tested of each recipe and of each mistake.

use kafka_troupe::testkit::{Cause, Failure, Simulation};
use troupe_stories::exposes;
use troupe_ways::Group;

use super::checks::Damage;

const DEFAULT_STORIES: usize = 4;
const LONG_RUN_STORIES: usize = 30;

/// An application that follows the manual.
pub struct Recipe {
    pub simulation: fn(Group) -> Simulation,
    /// The kind of group in the default run.
    pub usual_group: Group,
    /// Selects the kinds of group in the long run.
    pub groups: fn(Group) -> bool,
}

impl Recipe {
    pub fn check_briefly(&self) {
        assert!((self.groups)(self.usual_group), "the long run must include the usual group");
        (self.simulation)(self.usual_group).stories(DEFAULT_STORIES).check();
    }

    pub fn check_in_each_group(&self) {
        let seed = troupe_audit::seed(1);

        for group in Group::ALL.into_iter().filter(|group| (self.groups)(*group)) {
            println!("{group:?}:");
            (self.simulation)(group).seed(seed).stories(LONG_RUN_STORIES).check();
        }
    }
}

/// An application that ignores a warning of the manual.
pub struct Mistake {
    pub wrong: Simulation,
    /// The same application without the mistake.
    pub corrected: Simulation,
    pub damage: Damage,
    pub trigger: Trigger,
    /// A shrunk story that exposes the mistake, which spares the default run the search.
    pub line: &'static str,
}

/// Which faults the shrunk story of a mistake must have.
pub enum Trigger {
    /// Any story will do, with or without faults.
    Any,
    /// The mistake does its damage without a fault.
    NoFault,
    /// The story has a fault with one of these names.
    OneOf(&'static [&'static str]),
}

impl Mistake {
    pub fn replay(&self) {
        // A change of Troupe's timing can outdate the line. The search must then find another story.
        let Err(failure) = self.wrong.try_replay(self.line) else {
            println!("This line is outdated: {}", self.line);
            return self.search();
        };
        self.assert_reason(&failure);

        self.corrected.replay(self.line);
    }

    pub fn search(&self) {
        let failure = exposes(&self.wrong);
        println!("{failure}");
        self.assert_reason(&failure);

        self.corrected.replay(&failure.replay_line());
    }

    fn assert_reason(&self, failure: &Failure) {
        assert_eq!(failure.cause(), Cause::Check, "{failure}");
        assert!(failure.to_string().contains(self.damage.heading()), "expected {:?}: {failure}", self.damage);

        match self.trigger {
            Trigger::Any => {}
            Trigger::NoFault => assert_eq!(failure.faults(), 0, "{failure}"),
            Trigger::OneOf(faults) => {
                let line = failure.replay_line();
                let has_fault = faults.iter().any(|fault| line.contains(&format!("{fault}/")));

                // the second member's start is a join too
                let is_triggered = has_fault || (faults.contains(&"join") && line.contains("members=2"));
                assert!(is_triggered, "expected one of {faults:?}: {failure}");
            }
        }
    }
}

/// Declares a module with the tests of a [`Recipe`].
macro_rules! recipe {
    ($(#[$rule:meta])+ $name:ident, $recipe:expr) => {
        $(#[$rule])+
        mod $name {
            use super::*;

            fn case() -> Recipe {
                $recipe
            }

            #[test]
            fn passes_a_few_stories() {
                case().check_briefly();
            }

            #[test]
            #[ignore = "long run: more groups"]
            fn passes_further_stories_in_each_kind_of_group() {
                case().check_in_each_group();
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

            fn case() -> Mistake {
                $mistake
            }

            #[test]
            fn fails_a_story_that_its_correction_passes() {
                case().replay();
            }

            #[test]
            #[ignore = "long run: more seeds"]
            fn is_exposed_by_the_search() {
                case().search();
            }
        }
    };
}

pub(crate) use {mistake, recipe};
