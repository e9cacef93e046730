//! When `main` returns, a producer that was not closed stores its records, or reports them.

use std::process::Command;

use troupe_cluster::{Process, Proxy};

use super::{PARTITIONS, cluster};
use crate::examples::process::program;

const WAYS: [&str; 4] =
    ["producer-dropped", "producer-kept", "tokio-producer-dropped", "tokio-producer-kept"];
/// What each process enqueues.
const RECORDS: i64 = 1_234;

/// Starts a process that writes to the topic with the name of its way to end.
fn start(how: &str, bootstrap: &str, more: &[&str]) -> Process {
    let mut command = Command::new(program("ended_member"));
    command.env("RUST_LOG", "error").args([how, how, &format!("bootstrap.servers={bootstrap}")]).args(more);
    Process::with_lines(&mut command).unwrap()
}

/// Waits for a successful exit, and returns the errors that were logged.
fn errors_of(mut process: Process) -> Vec<String> {
    let status = process.wait().unwrap();
    assert!(status.success(), "{status}: {:?}", process.lines());
    process.lines()
}

#[test]
fn enqueued_records_are_stored_when_main_returns() {
    for how in WAYS {
        cluster().create_topic(how, PARTITIONS, 1).unwrap();
        let errors = errors_of(start(how, &cluster().bootstrap(), &[]));
        assert!(errors.is_empty(), "{how}: {errors:?}");
        assert_eq!(cluster().log_end_offsets(how).unwrap().iter().sum::<i64>(), RECORDS, "{how}");
    }
}

/// The other timeouts are longer than a process is given to exit.
#[test]
fn the_shutdown_timeout_ends_the_wait_for_an_unreachable_broker_and_the_loss_is_logged() {
    let link = Proxy::start(cluster().bootstrap()).unwrap();
    link.freeze();
    let timeouts =
        ["troupe.shutdown.timeout.ms=1000", "socket.timeout.ms=300000", "delivery.timeout.ms=600000"];
    for (how, process) in WAYS.map(|how| (how, start(how, &link.address(), &timeouts))) {
        let errors = errors_of(process);
        let parts = ["ERROR", "records were not delivered", &RECORDS.to_string()];
        let reports = errors.iter().filter(|line| parts.iter().all(|part| line.contains(part)));
        assert_eq!(reports.count(), 1, "{how}: {errors:?}");
    }
}

#[test]
fn a_producer_that_a_handler_has_started_stores_its_records_when_the_member_ends() {
    let (cluster, how) = (cluster(), "handler-producer-kept");
    let input = format!("{how}-input");
    cluster.create_topic(how, PARTITIONS, 1).unwrap();
    cluster.create_topic(&input, 1, 1).unwrap();
    cluster.produce(&input, ["start".into()]).unwrap();

    // only a flush sends the records in time
    let process = start(how, &cluster.bootstrap(), &["troupe.output.linger.ms=20000"]);
    assert_eq!(errors_of(process), [""; 0]);
    assert_eq!(cluster.log_end_offsets(how).unwrap().iter().sum::<i64>(), RECORDS);
}
