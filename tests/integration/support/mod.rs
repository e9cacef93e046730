//! The harness, which each test module imports whole. Tests are synchronous; [`Wait::wait`] runs a future.

mod broker_group;
mod group;
mod history;
pub mod listener;
mod load;
mod local;
mod process;
mod scala;
mod zk_log;
mod znodes;

pub use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
pub use std::sync::{Arc, Mutex};
use std::sync::{LazyLock, mpsc};
pub use std::time::{Duration, Instant};

use actix::System;
use futures_util::future::LocalBoxFuture;
pub use kafka_troupe::Record;
pub use kafka_troupe::status::StatusSnapshot;
use tokio::runtime::Runtime;
pub use troupe_cluster::KafkaVersion::{self, *};
pub use troupe_cluster::{Cluster, JavaRecord, Process, ProduceRecord, until};

pub use broker_group::{KIP_848, Kcat, RANGE, ROUND_ROBIN, STICKY};
pub use group::{Group, Leave, Offsets};
pub use history::History;
pub use local::{Local, Start, blocks_at, next, white_list};
pub use process::{Logged, consume};
pub use zk_log::{GroupHistory, Tenure};
pub use znodes::Znodes;

/// A session that does not expire on a loaded machine.
pub const LONG_SESSION: &str = "zookeeper.session.timeout.ms=20000";
/// A session for a member that is meant to lose it.
pub const SHORT_SESSION: &str = "zookeeper.session.timeout.ms=3000";
/// What Kafka's other clients need to start a new group as Troupe does.
pub const FROM_BEGINNING: &str = "auto.offset.reset=earliest";
pub const MANUAL_COMMITS: &str = "auto.commit.enable=false";
pub const FINAL_COMMIT_ONLY: &str = "auto.commit.interval.ms=3600000";
/// The owners of four partitions that two members share.
pub const HALVES: [&str; 4] = ["m1-0", "m1-0", "m2-0", "m2-0"];

/// Declares the test `function::VERSION` for each function and version. The long run has the `long` versions,
/// which repeat a test of the default run, and all versions of a `rare` set-up.
macro_rules! on_versions {
    ([$($normal:ident),+], long $long:tt: $($name:ident),+ $(,)?) => {
        on_versions!(@each [$($normal),+] $long $($name)+);
    };
    (rare $versions:tt: $name:ident) => {
        on_versions!(@one $name [] #[ignore = "long run: rare set-up"] $versions);
    };
    (@each $normal:tt $long:tt $($name:ident)+) => {
        $(on_versions!(@one $name $normal #[ignore = "long run: more versions"] $long);)+
    };
    (@one $name:ident [$($normal:ident),*] #[$ignore:meta] [$($long:ident),*]) => {
        #[allow(non_snake_case, reason = "the tests are named after variants")]
        mod $name {
            $(#[test]
            fn $normal() { super::$name(super::$normal); })*
            $(#[test]
            #[$ignore]
            fn $long() { super::$name(super::$long); })*
        }
    };
}
pub(crate) use on_versions;

pub trait Wait: Future + Sized {
    /// Runs the future in the actix system that all tests share. `RUST_LOG` shows the members' logs.
    #[track_caller]
    fn wait(self) -> Self::Output {
        let mut output = None;
        block_on(Box::pin(async { output = Some(self.await) }));
        output.expect("the future has ended")
    }
}

impl<F: Future> Wait for F {}

/// Takes a `dyn` future, so that tokio's `block_on` is compiled once.
#[track_caller]
fn block_on(future: LocalBoxFuture<'_, ()>) {
    static SHARED: LazyLock<(System, Runtime)> = LazyLock::new(|| {
        let filter = tracing_subscriber::EnvFilter::try_from_default_env().unwrap_or_else(|_| "off".into());
        tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).init();
        let (sender, system) = mpsc::channel();
        std::thread::spawn(move || {
            let runner = System::new();
            sender.send(System::current()).unwrap();
            runner.run()
        });
        (system.recv().unwrap(), Runtime::new().unwrap())
    });

    System::set_current(SHARED.0.clone());
    let limited = async { tokio::time::timeout(2 * troupe_cluster::PATIENCE, future).await };
    SHARED.1.block_on(limited).expect("the future timed out");
}

/// Waits until `read` returns a value that `holds`. A timeout shows the last value.
#[track_caller]
pub fn until_value<T: Debug>(what: &str, mut read: impl FnMut() -> T, holds: impl Fn(&T) -> bool) -> T {
    until(what, || {
        let value = read();
        if holds(&value) { Ok(value) } else { Err(format!("{value:?}")) }
    })
}

#[track_caller]
pub fn assert_contains(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| text.contains(part)), "expected {parts:?} in: {text}");
}

/// `TROUPE_ROUNDS`: how often repeated scenarios run.
pub fn rounds() -> Option<usize> {
    std::env::var("TROUPE_ROUNDS").ok().map(|rounds| rounds.parse().expect("TROUPE_ROUNDS is a number"))
}

/// Epoch milliseconds, the clock of ZooKeeper's transaction log.
pub fn now_ms() -> i64 {
    std::time::UNIX_EPOCH.elapsed().unwrap().as_millis().try_into().unwrap()
}
