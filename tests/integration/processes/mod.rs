//! A member leaves its group however its process ends. By the exit, its handled records are committed and its
//! nodes are gone, although its session would last much longer.
//!
//! The process is an example of this package, so build it first, as for the module `examples`.

mod pool;
mod process;
mod producer;

use std::time::{Duration, Instant};

use process::Member;
use troupe_cluster::{Cluster, KafkaVersion, ProduceRecord, Running, Signal};
use troupe_http::Request;

const RECORDS: u32 = 4_000;
const PARTITIONS: i32 = 2;
/// Gives handlers more time than a [`Member`] has to exit.
const LONG_DRAIN: &[&str] = &["troupe.drain.timeout.ms=120000", "rebalance.max.retries=200"];

fn cluster() -> &'static Cluster {
    Cluster::shared(KafkaVersion::V3_9_1)
}

/// The name of a test's topic and group in the shared cluster.
fn prefixed(name: &str) -> String {
    format!("ended-{name}")
}

/// Starts a process that ends in this way, in a group of this name, on a topic of its own.
fn start(how: &str, name: &str) -> Member {
    start_with(how, name, &[])
}

fn start_with(how: &str, name: &str, more: &[&str]) -> Member {
    let name = &prefixed(name);
    let cluster = cluster();
    cluster.create_topic(name, PARTITIONS, 1).expect("a topic is made");
    cluster
        .produce(name, (0..RECORDS).map(|number| ProduceRecord::value(number.to_string())))
        .expect("it is written");
    Member::start(how, name, &cluster.zookeeper_connect(), more)
}

/// Checks that exactly the handled records are committed, the member has left, and nothing has leaked.
fn check(name: &str, process: &Member) {
    check_group(name, process);
    assert_eq!(process.last_line(), "left threads [] sockets 0", "{name}");
}

fn check_group(name: &str, process: &Member) {
    let name = &prefixed(name);

    // lists the ephemeral nodes of all sessions
    let dump = cluster().zookeeper().command("dump").unwrap();
    assert!(dump.contains("/brokers/ids/0") && !dump.contains(&format!("/consumers/{name}/")), "{dump}");
    let running = Running::at(&cluster().zookeeper_connect()).unwrap();
    let mut committed = running.zookeeper_offsets(name, name).unwrap();
    // initial positions are committed too
    committed.retain(|_, offset| *offset > 0);
    assert_eq!(committed, process.next_offsets(), "{name}");
}

fn ends_by_itself(how: &str) -> Member {
    let mut process = start(how, how);
    process.wait();
    check(how, &process);
    assert!(!process.has_start_of("ERROR kafka_troupe"), "{how}");
    process
}

/// Signals a process while it handles records, and checks that its shutdown is complete.
fn ends_by_signal(how: &str, name: &str, signal: Signal) {
    let mut process = start(how, name);
    process.wait_for_handled(40);
    process.signal(signal);
    process.wait();
    check(name, &process);
    assert!(process.has("complete true"), "{name}");
}

#[test]
fn sigterm_and_sigint_commit_and_leave() {
    ends_by_signal("terminated", "sigterm", Signal::TERM);
    ends_by_signal("terminated", "sigint", Signal::INT);
}

/// Handlers get half of a deadline this short.
#[test]
fn a_hung_handler_is_cut_off_at_the_deadline() {
    let mut process =
        start_with("hung", "hung", &[LONG_DRAIN, &["troupe.shutdown.timeout.ms=6000"]].concat());
    process.wait_for("hangs");
    process.signal(Signal::TERM);
    process.wait();
    check("hung", &process);
    assert!(process.has("complete false"));
    assert!(
        (0..PARTITIONS).any(|it| process.has_start_of(&format!("ended-hung-{it}: the record at offset ")))
    );
}

/// Signals within the first second count as one.
#[test]
fn a_repeated_sigterm_cuts_the_shutdown_short() {
    let hurry = |attempt| {
        let name = format!("hurried{attempt}");
        let mut process = start_with("hung", &name, LONG_DRAIN);
        process.wait_for("hangs");
        let begun = Instant::now();
        process.signal_until_it_ends(Signal::TERM);
        assert!(begun.elapsed() > Duration::from_secs(1), "{:?}", begun.elapsed());
        // the commit and the close have a fixed 250 ms each, which a loaded ZooKeeper can miss
        let is_late = process.has("2 partitions were not released in time")
            || process.has_start_of("the zookeeper session is not closed");
        (!is_late).then_some((name, process))
    };
    let (name, process) = (0..5).find_map(hurry).expect("a shutdown that releases its partitions in time");
    check(&name, &process);
    assert!(process.has("complete false"));
    assert!(process.has("cut short by SIGTERM, after SIGTERM"));
    assert!(
        (0..PARTITIONS).any(|it| process.has_start_of(&format!("ended-{name}-{it}: the record at offset ")))
    );
}

/// The web server waits for open connections, and a dashboard's event stream never ends by itself.
#[test]
fn an_open_dashboard_page_does_not_delay_sigterm() {
    let mut process = start("served", "served");
    let mut page = Request::new("GET", &process.wait_for("serving "), "/troupe/events").keep_alive().send();
    page.wait_for("event: picture");
    process.wait_for_handled(40);
    process.signal(Signal::TERM);
    process.wait();
    check("served", &process);
    assert!(process.has("served"));
    assert!(page.response().is_chunked, "the events end with their final chunk");
}

#[test]
fn a_member_leaves_when_its_system_stops() {
    assert!(ends_by_itself("stopped").has("returned"));
}

/// The backlog is 80 s of work, more than the process is given to end.
#[test]
fn a_backlogged_blocking_handler_finishes_its_last_record() {
    let ways = ["slow-terminated", "slow-arbiter", "slow-stopped", "slow-returned", "slow-shutdown"];
    let mut processes = ways.map(|how| start(how, how));
    processes[0].wait_for_handled(40);
    processes[0].signal(Signal::TERM);
    for (how, process) in ways.iter().zip(&mut processes) {
        process.wait();
        assert!(process.has("flushed") && !process.has("complete false"), "{how}");
        assert!(!process.has_start_of("ERROR kafka_troupe"), "{how}");
        check(how, process);
    }
}

#[test]
fn a_member_leaves_when_main_returns() {
    ends_by_itself("returned");
}

#[test]
fn a_member_leaves_before_the_process_exits() {
    let mut process = start("exits", "exits");
    process.wait();
    check_group("exits", &process);
}

#[test]
fn a_member_leaves_when_main_panics() {
    ends_by_itself("panicked");
}

#[test]
fn a_task_that_pulls_ends_with_its_system() {
    ends_by_itself("pulled");
}

#[test]
fn tasks_of_two_members_are_waited_for_at_once() {
    assert_eq!(ends_by_itself("both").shutdown_steps(), ["leaving", "leaving", "left", "left"]);
}

#[test]
fn a_thread_that_pulls_comes_to_the_end_of_its_stream() {
    ends_by_itself("blocking");
}

#[test]
fn two_members_in_one_system_leave() {
    ends_by_itself("two");
}

#[test]
fn members_in_separate_systems_leave() {
    ends_by_itself("apart");
}

#[test]
fn a_member_leaves_when_its_system_stops_before_main_returns() {
    let process = ends_by_itself("arbiter");
    assert!(process.has("complete true"));
    assert!(process.has_start_of("again no actix System runs on this thread"));
}

#[test]
fn repeated_shutdowns_have_the_same_outcome() {
    ends_by_itself("shutdown");
}

#[test]
fn a_member_leaves_when_its_tokio_runtime_ends() {
    assert!(ends_by_itself("slow-tokio-returned").has("flushed"));
    ends_by_itself("tokio-pulled");
    ends_by_signal("tokio-terminated", "tokio", Signal::TERM);
}

#[test]
fn a_member_does_not_start_without_a_runtime() {
    let mut process = Member::start("without", "without", &cluster().zookeeper_connect(), &[]);
    process.wait();
    assert!(process.has_start_of("refused no actix System runs on this thread"));
    assert_eq!(process.last_line(), "left threads [] sockets 0");
}
