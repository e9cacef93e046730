//! A table: each report of a panic, for closures and for each kind of actor.

use kafka_troupe::Gather;

use super::existing::Existing;
use super::*;

const MESSAGE: &str = "the price of this order is negative";

/// Whether Troupe runs or polls the call. It does neither for an actor that it only sends messages to.
fn sees_panics(way: Way) -> bool {
    !way.runs_in_own_tasks()
}

/// What each report says.
fn reason(way: Way) -> String {
    if sees_panics(way) {
        format!("the handler panicked: {MESSAGE}")
    } else {
        "actors in a row have ended while they handled".to_owned()
    }
}

fn check(record: &Record) -> HandlerResult {
    assert!(record.text() != "bad", "{MESSAGE}");
    Ok(())
}

/// An actor that panics at the record `bad`.
pub(super) fn picky() -> SyncWorker {
    SyncWorker(Arc::new(check))
}

/// Starts a member whose handler panics at the record `bad`. An existing actor is replaced whenever it ends.
async fn start_picky(cluster: &TestCluster, way: Way, policy: FailurePolicy) -> ConsumerHandle {
    let topic = topic().on_failure(policy);
    if !way.uses_existing_actor() {
        let handler = SyncWay { batch_size: 1, gather: Gather::records(3), ..SyncWay::new(way) };
        return start(cluster, &[], handler.subscribe(topic, Arc::new(check))).await;
    }

    let existing = Existing::new(way);
    let actor = picky().start();
    let member = start(cluster, &[], existing.subscribe(topic, &actor)).await;

    actix::spawn(keep_replacing(existing, member.clone(), actor));
    member
}

async fn keep_replacing(existing: Existing, member: ConsumerHandle, mut current: Addr<SyncWorker>) {
    loop {
        sleep(millis(200)).await;
        if !current.connected() {
            current = picky().start();
            existing.replace(&member, &current).await.unwrap();
        }
    }
}

/// Runs a test for each way, in a consumer group and in a share group. The second of three records is bad.
fn for_each_way(test: impl AsyncFn(&TestCluster, Way)) {
    // A panic in a loop ends only the application's own task.
    for way in handler_ways().filter(|way| way.method() != Method::PullWithReplies) {
        for kind in [group_for(way), Group::Share].into_iter().filter(|kind| way.works_in(*kind)) {
            run_way_in(kind, way, async |cluster| {
                produce_batch(cluster, &["good", "bad", "good"]);
                test(cluster, way).await;
            });
        }
    }
}

#[test]
fn a_dead_letter_its_log_line_and_the_status_have_the_message_of_the_panic() {
    for_each_way(async |cluster, way| {
        let (log, _guard) = Log::begin();
        let member = start_picky(cluster, way, retry(1).then(Then::DeadLetter(DEAD.into()))).await;
        group(cluster).until_handled("orders").await;
        sleep(secs(1)).await;

        let [letter] = cluster.records(DEAD).try_into().unwrap();
        let letter = letter.dead_letter().unwrap();
        let last = status(&member).await.streams.remove(0).last_dead_letter.unwrap();
        let logged = log.lines().find(|line| line.contains("dead letter written")).unwrap();

        assert_eq!((letter.offset, last.offset), (1, 1));
        for report in [&letter.reason, &last.why, &logged] {
            assert_mentions(report, &[&reason(way)]);
        }
    });
}

#[test]
fn a_skip_has_the_message_of_the_panic() {
    for_each_way(async |cluster, way| {
        let member = start_picky(cluster, way, retry(1).then(Then::Skip)).await;
        group(cluster).until_handled("orders").await;

        let stream = status(&member).await.streams.remove(0);
        assert_eq!(stream.skipped, 1);
        assert_mentions(&stream.last_skipped.unwrap().why, &[&reason(way)]);
    });
}

#[test]
fn a_stopped_partition_and_health_have_the_message_of_the_panic() {
    for_each_way(async |cluster, way| {
        let member = start_picky(cluster, way, retry(1)).await;
        sleep(secs(20)).await;

        let halted = halted(&member).await;
        assert_eq!(halted.offset, 1);
        assert_mentions(&halted.why, &[&reason(way)]);
        assert_mentions(&faults(&member).await, &[&reason(way)]);
    });
}

#[test]
fn a_retried_record_and_the_metrics_have_the_message_of_the_panic() {
    for_each_way(async |cluster, way| {
        let member = start_picky(cluster, way, FailurePolicy::retry(9).backoff(secs(60), secs(60))).await;
        sleep(secs(20)).await;

        let handler = figures(&member, HANDLER);
        if !sees_panics(way) {
            // each replacement is an attempt, so the record has used up its retries
            assert_eq!(handler.panics, 0);
            return assert_mentions(&halted(&member).await.why, &["11 actors in a row"]);
        }

        let [retried] = status(&member).await.retried.try_into().unwrap();
        assert_eq!((retried.offset, retried.attempts), (1, 1));
        assert_mentions(&retried.why, &[&reason(way)]);
        assert_eq!(handler.last_panic.unwrap().message, MESSAGE);
        // a gathered batch of three is halved twice before the record fails alone
        assert_eq!(handler.panics, if gathers(way) { 3 } else { 1 });
    });
}

#[test]
fn an_actor_that_panics_without_a_record_is_reported_with_its_message() {
    in_each(real_groups(), async |cluster| {
        let make = on_start(recording().1, |_| panic!("{MESSAGE}"));
        let member = start(cluster, &[], topic().handle(make)).await;
        sleep(secs(20)).await;

        assert_mentions(&faults(&member).await, &[&reason(Way::Actor)]);
        let handler = figures(&member, HANDLER);
        assert!(handler.restarts > 1 && handler.panics == handler.restarts, "{handler:?}");
    });
}

#[test]
fn a_stream_whose_attached_actor_has_panicked_says_so() {
    in_each(real_groups(), async |cluster| {
        produce(cluster, &["bad"]);
        let member = start(cluster, &[], topic().attach_to(picky().start())).await;
        sleep(secs(30)).await;

        let parts = ["its mailbox is closed", "replace_actor", MESSAGE];
        assert_mentions(&status(&member).await.streams[0].stopped, &parts);
        assert_mentions(&faults(&member).await, &parts);
    });
}
