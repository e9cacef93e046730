//! Shutdown with real threads and sockets.

use crate::support::*;

on_versions!([V3_9_1], long [V1_1_1]:
    shutdown_commits_and_leaves_at_once,
    blocking_streams_end_once_and_their_work_is_committed,
    a_blocked_handler_is_cut_off_at_the_deadline,
);

fn shutdown_commits_and_leaves_at_once(version: KafkaVersion) {
    let group = Group::shared(version, "ended", 2).with_records(100);
    let member = group.start("m", 1, &[FINAL_COMMIT_ONLY]);
    group.wait_for_all();
    // the second caller must not stop the threads under the first
    within_ms(3000, || async { tokio::join!(member.shutdown(), member.shutdown()) }.wait());
    assert_eq!(group.in_zookeeper(), group.ends());
    group.check_empty();
    within_ms(1000, || member.shutdown().wait());
    assert!(member.metrics().wait().is_err());
    assert_eq!(group.check(), 0);
}

#[test]
fn shutdown_without_zookeeper_takes_two_backoffs_and_the_connect_timeout() {
    let cluster = Cluster::like_shared(V1_1_1).start().unwrap();
    let groups = ["silent", "refusing"].map(|name| Group::new(&cluster, name, 4));
    let (zookeeper, session) = (cluster.zookeeper(), ["zookeeper.session.timeout.ms=6000"]);
    for group in groups {
        zookeeper.resume().unwrap();
        let one = group.start("m1", 1, &session);
        group.wait_for_owners(&["m1-0"; 4]);
        // both members are now rebalancing
        let two = group.start("m2", 1, &session);
        if group.name == "silent" { zookeeper.pause() } else { zookeeper.kill() }.unwrap();
        for member in [&one, &two] {
            member.wait_for("the lease's end", |it| it.session.unwrap_or_default().lease_remaining_ms == 0);
        }
        let both = async { tokio::join!(one.shutdown(), two.shutdown()) };
        let (first, second) = within_ms(2 * 1000 + 6000 + 500, || both.wait());
        assert!(!first.is_complete() && !second.is_complete());
    }
}

fn blocking_streams_end_once_and_their_work_is_committed(version: KafkaVersion) {
    let group = Group::without_topic(Cluster::shared(version), "ending");
    let topics =
        ["ending-a", "ending-b", "ending-c"].map(|topic| group.on(topic).create(2).with_records(200));
    let member = group.builder("m", &[FINAL_COMMIT_ONLY]).pull_matching(white_list("ending-.*"), 2).started();
    let threads = Vec::from_iter(member.matching_streams().into_iter().map(|stream| {
        let (record, mut stream) = (group.recorder("m")().0, stream.blocking());
        std::thread::spawn(move || {
            stream.by_ref().for_each(|item| record(&item.unwrap()).unwrap());
            assert!(stream.next().is_none() && stream.next().is_none());
        })
    }));
    until("100 deliveries", || topics.iter().map(Group::delivered).sum::<usize>() >= 100);
    let outcome = within_ms(10_000, || member.leave());
    assert!(outcome.is_complete(), "{outcome:?}");
    threads.into_iter().for_each(|thread| thread.join().unwrap());
    for topic in topics {
        topic.check_empty();
        let handled = |at| topic.history().offsets(at).last().map_or(0, |last| last + 1);
        (0..2).for_each(|at| assert_eq!(topic.in_zookeeper().remove(&at).unwrap_or(0), handled(at)));
    }
}

fn a_blocked_handler_is_cut_off_at_the_deadline(version: KafkaVersion) {
    let (group, (block, _blocker)) = (Group::shared(version, "held", 1).with_records(10), blocks_at(0, 4));
    let member =
        group.builder("m", &[FINAL_COMMIT_ONLY]).handle("held", 1, group.handler("m", block)).started();
    group.wait_for_total(5);
    let outcome = within_ms(3200, || member.shutdown_within(Duration::from_secs(2)).wait());
    assert_contains(
        &outcome.cut_off.join("; "),
        &["held-0: the record at offset 4 ", "handler of stream held-0"],
    );
    group.check_empty();
    assert_eq!(group.in_zookeeper()[&0], 4);
}
