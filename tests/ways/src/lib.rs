//! The ways to consume and the kinds of group, for all tests.
//!
//! A test of every way loops over [`Way::ALL`], and one of every kind of group over [`Group::ALL`]. It leaves
//! cases out by a property, or by a `match` without a wildcard. A new variant then either meets the test or
//! does not compile. A [`Consumer`] runs the test's own function as the handler, in any way.
//!
//! An application that stores offsets itself keeps them in a [`Ledger`], and can load them in a [`Listener`].
#![deny(missing_docs, clippy::wildcard_enum_match_arm)]

/// Declares an enum together with `ALL`, so that the list cannot miss a variant.
macro_rules! listed_enum {
    ($(#[$doc:meta])* pub enum $name:ident { $($(#[$variant_doc:meta])* $variant:ident,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name {
            $($(#[$variant_doc])* $variant,)+
        }

        impl $name {
            /// Every variant, in the order of declaration.
            pub const ALL: [Self; [$($name::$variant),+].len()] = [$(Self::$variant),+];
        }
    };
}

mod consumer;
mod group;
mod ledger;
mod listener;
mod way;
mod worker;

use kafka_troupe::testkit::TestCluster;

pub use consumer::{Consumer, supervised};
pub use group::{Group, ZooKeeperSetup};
pub use ledger::{Ledger, next_offsets};
pub use listener::Listener;
pub use way::{CHANGELOG, Concurrency, Method, Way};
pub use worker::Work;

/// The key and the value of a member's property.
pub type Property = (&'static str, &'static str);

fn with_properties(cluster: TestCluster, properties: &[Property]) -> TestCluster {
    properties.iter().fold(cluster, |cluster, (key, value)| cluster.property(key, value))
}
