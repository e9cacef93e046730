//! The group protocol on real ZooKeeper servers, with members of Troupe and of the Scala consumer.

mod ensemble;
mod mixed;
mod peers;
mod rebalances;
mod sessions;
mod topics;
mod znodes;
