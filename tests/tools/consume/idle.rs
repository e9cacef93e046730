//! An idle consumer uses no CPU.

use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::*;

/// `USER_HZ`, which is 100 on Linux.
const TICKS_PER_SECOND: u64 = 100;
const WATCHED: Duration = Duration::from_secs(2);
/// Allows for a loaded machine, but not for a wait until `socket.timeout.ms` (30 s).
const PROMPT: Duration = Duration::from_secs(10);

/// Processor time that a process has taken, in ticks.
fn taken(pid: u32) -> u64 {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    // the name may hold spaces; after it come 11 fields, then user and system time
    let (_, fields) = stat.rsplit_once(") ").unwrap();
    fields.split(' ').skip(11).take(2).map(|ticks| ticks.parse::<u64>().unwrap()).sum()
}

fn assert_idle(troupe: &Troupe, while_: &str) {
    // polled, because earlier work may still be finishing
    until(while_, || {
        let before = taken(troupe.process.0.id());
        sleep(WATCHED);
        let percent = (taken(troupe.process.0.id()) - before) * 100 / (WATCHED.as_secs() * TICKS_PER_SECOND);
        if percent < 5 { Ok(()) } else { Err(format!("{percent} % CPU")) }
    });
}

#[test]
fn an_idle_consumer_uses_no_cpu_and_resumes_promptly() {
    let cluster = Cluster::start(V1_1_1, 1).unwrap();
    cluster.create_topic("idle", 4, 1).unwrap();
    let large = "x".repeat(10_000);
    let records = (0..4_000).map(|number| ProduceRecord::value(format!("{number} {large}")));
    cluster.produce("idle", records).unwrap();
    // the output is not read, so the pipe and both queues fill up
    let troupe = Troupe::consume(&cluster, "idle", "idle", &["--from-beginning", "--threads", "2"]);
    assert_eq!(troupe.next_lines(1).len(), 1);
    assert_idle(&troupe, "all queues are full");
    let began = Instant::now();
    assert_eq!(troupe.next_lines(100).len(), 100);
    assert!(began.elapsed() < PROMPT, "{:?}", began.elapsed());
    assert_eq!(troupe.next_lines(3_899).len(), 3_899);

    cluster.broker(0).stop().unwrap();
    assert_idle(&troupe, "there is no broker");
    cluster.broker(0).restart().unwrap();
    cluster.wait_for_leaders("idle").unwrap();
    cluster.produce("idle", [ProduceRecord::value("after")]).unwrap();
    let began = Instant::now();
    assert_eq!(troupe.next_lines(1), ["after"]);
    assert!(began.elapsed() < PROMPT, "{:?}", began.elapsed());
    assert_idle(&troupe, "nothing comes");
}
