//! Turns each recipe and each mistake into two tests: a quick one, and one for the long run.

use kafka_troupe::testkit::{Cause, Failure, Run, Simulation};
use troupe_stories::{Group, exposes};

const QUICK_STORIES: usize = 4;
const LONG_STORIES: usize = 30;

/// One way to write an application, right or wrong.
pub trait Variant: Copy + Send + Sync + 'static {
    /// Describes the application, runs the story, and checks the result.
    async fn story(self, run: Run, group: Group);

    /// The kinds of group in which the long run tries a recipe.
    fn groups(self) -> &'static [Group] {
        &[Group::Classic, Group::Static, Group::Consumer, Group::ZooKeeper, Group::Bridge]
    }

    /// Changes the default simulation.
    fn configure(self, simulation: Simulation) -> Simulation {
        simulation
    }
}

fn simulation(variant: impl Variant, group: Group) -> Simulation {
    variant.configure(Simulation::new(async move |run| variant.story(run, group).await))
}

pub fn check_quickly(recipe: impl Variant, group: Group) {
    simulation(recipe, group).stories(QUICK_STORIES).check();
}

pub fn check_in_each_group(recipe: impl Variant) {
    for group in recipe.groups() {
        println!("{group:?}:");
        simulation(recipe, *group).seed(troupe_audit::seed(1)).stories(LONG_STORIES).check();
    }
}

/// What a mistake does to the data.
#[derive(Clone, Copy, Debug)]
pub enum Harm {
    Lost,
    Repeated,
    LostOrRepeated,
    Reordered,
    GivenUp,
    Invented,
}

impl Harm {
    /// The words with which a failed check begins.
    pub fn text(self) -> &'static str {
        match self {
            Self::Lost => "orders are lost",
            Self::Repeated => "orders are repeated",
            Self::LostOrRepeated => "orders are ",
            Self::Reordered => "orders have overtaken others",
            Self::GivenUp => "good orders have a letter",
            Self::Invented => "orders are stored that nobody has sent",
        }
    }
}

pub struct Mistake<V> {
    pub wrong: V,
    pub corrected: V,
    pub group: Group,
    pub harm: Harm,
    /// A shrunk story that the search has found, which spares the quick test that search.
    pub line: &'static str,
}

impl<V: Variant> Mistake<V> {
    pub fn replay(&self) {
        // A change of Troupe's timing can outdate the line. The search must then find another story.
        let Err(failure) = simulation(self.wrong, self.group).try_replay(self.line) else {
            return self.search();
        };
        self.assert_harm(&failure);

        simulation(self.corrected, self.group).replay(self.line);
    }

    pub fn search(&self) {
        let failure = exposes(&simulation(self.wrong, self.group));
        println!("{failure}");
        self.assert_harm(&failure);

        simulation(self.corrected, self.group).replay(&failure.replay_line());
    }

    fn assert_harm(&self, failure: &Failure) {
        assert_eq!(failure.cause(), Cause::Check, "{failure}");
        assert!(failure.to_string().contains(self.harm.text()), "expected {:?}: {failure}", self.harm);
    }
}

/// Declares the tests of a recipe. The quick one uses the given kind of group.
macro_rules! recipe {
    ($(#[$doc:meta])* $name:ident: $variant:expr, $group:expr) => {
        $(#[$doc])*
        mod $name {
            use super::*;

            #[test]
            fn passes() {
                crate::cases::check_quickly($variant, $group);
            }

            #[test]
            #[ignore = "long run"]
            fn passes_in_each_group() {
                crate::cases::check_in_each_group($variant);
            }
        }
    };
}

/// Declares the tests of a [`Mistake`].
macro_rules! mistake {
    ($(#[$doc:meta])* $name:ident: $mistake:expr) => {
        $(#[$doc])*
        mod $name {
            use super::*;

            #[test]
            fn fails_where_its_correction_passes() {
                $mistake.replay();
            }

            #[test]
            #[ignore = "long run"]
            fn is_found() {
                $mistake.search();
            }
        }
    };
}
