//! Tests of the dashboard in a real Chromium.
//!
//! - [`walks`]: common tasks by keyboard, on large and small screens, with synthetic groups.
//! - [`served`]: path prefixes, proxies, and servers and systems that stop.
//! - [`rebalance`]: a member joins a group on a real cluster.
//! - [`actions`]: an operator clears bad records on a real cluster, in the page and by the log's command.
//! - [`held_records`]: double clicks, hung calls, many held records, refusals and pauses.
//! - [`replicas`]: three processes behind nginx, with and without peers.
//! - [`diagram`]: the diagram of the actors points to a slow handler, broker or ZooKeeper.
//! - [`bottlenecks`]: the causes of a lasting lag, and the first screen of a member with many streams.
//! - [`supervised`]: the arrow of a supervised actor's own messages, and the advice while it is down.
//! - [`silence`]: a process that sends no events, members that do not respond, and a broker that is gone.
//! - [`share`]: the page and the actions of a share group, on a real cluster.
//! - [`durable_state`]: the size of durable state, and the question before its partition is resumed.
//! - [`tables`]: the page of a table, whose member has no group.
//! - [`browser`], [`fixture`], [`server`]: the driver, the data and the HTTP server.
//!
//! With `TROUPE_SCREENSHOTS=1`, screenshots are saved in `target/dashboard`.

mod actions;
mod bottlenecks;
mod browser;
mod diagram;
mod durable_state;
mod fixture;
mod held_records;
mod rebalance;
mod replicas;
mod served;
mod server;
mod share;
mod silence;
mod supervised;
mod tables;
mod walks;
