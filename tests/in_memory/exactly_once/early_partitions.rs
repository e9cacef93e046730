//! With a backlog, the next transaction's AddPartitionsToTxn follows EndTxn without waiting for its response.

use std::sync::{Mutex, OnceLock};

use kafka_troupe::Output;
use kafka_troupe::producer::Outgoing;
use kafka_troupe_actors::testkit::ScriptedRequest;

use crate::exactly_once::transactions::{ON, run_exactly_once, transactions};
use crate::harness::*;
use crate::producing::start_with;

/// Enough inputs of [`LARGE`] output for several transactions.
const INPUTS: usize = 120;
const LARGE: usize = 32 << 10;

/// Starts a member, 20 ms from its brokers, that emits each input's offset with a value of `bytes`.
async fn start_on_backlog(cluster: &TestCluster, bytes: usize) -> ConsumerHandle {
    cluster.brokers().set_pace(Arc::new(|| millis(20)));
    produce_batch(cluster, &["x"; INPUTS]);

    let subscribe = |out: Output| {
        topic().handle_async(async move |record| {
            // Output keeps arriving while a transaction ends.
            sleep(millis(3)).await;
            let output = Outgoing::to(OUT).key(record.offset().to_string()).value(vec![0; bytes]);
            HandlerResult::Ok(out.emit(&record, output)?)
        })
    };
    let (member, _) = start_with(cluster, &[ON], subscribe).await;
    member
}

/// Waits for the last commit, and asserts that each input has its output once, in order.
async fn assert_copied_once(cluster: &TestCluster, case: &str) {
    group(cluster).until_committed("orders").await;

    let keys: Vec<_> = cluster.records(OUT).iter().map(|record| record.key.clone().unwrap()).collect();
    let offsets: Vec<_> = (0..INPUTS).map(|offset| offset.to_string()).collect();
    assert_eq!(keys, offsets, "{case}");
}

/// Picks out the first EndTxn that commits output. An earlier one commits only the partition's first offset.
#[derive(Default)]
struct FirstEnd {
    has_output: AtomicBool,
    connection: OnceLock<u64>,
}

impl FirstEnd {
    /// Must be called once for every request.
    fn is(&self, request: &ScriptedRequest) -> bool {
        self.has_output.fetch_or(request.api == ApiKey::Produce.code(), SeqCst);

        let commits_output = request.api == ApiKey::EndTxn.code() && self.has_output.load(SeqCst);
        commits_output && self.connection.set(request.connection).is_ok()
    }
}

/// The requests that arrive on the connection of the [`FirstEnd`], which gets no response.
fn requests_behind_end(bytes: usize) -> Vec<i16> {
    let followers = Arc::new(Mutex::new(Vec::new()));

    run_exactly_once(async |cluster| {
        let seen = Arc::clone(&followers);
        let first_end = FirstEnd::default();
        cluster.brokers().set_script(move |request| {
            if first_end.connection.get() == Some(&request.connection) {
                seen.lock().unwrap().push(request.api);
            }

            if first_end.is(request) { Fate::Ignore } else { Fate::Respond }
        });

        let _member = start_on_backlog(cluster, bytes).await;
        assert_copied_once(cluster, "an ignored EndTxn").await;
    });

    followers.lock().unwrap().clone()
}

#[test]
fn only_busy_partitions_are_added_before_the_last_transaction_has_ended() {
    assert_eq!(requests_behind_end(LARGE), [ApiKey::AddPartitionsToTxn.code()]);
    assert_eq!(requests_behind_end(10), [0_i16; 0]);
}

#[test]
fn a_transaction_needs_no_further_request_for_partitions_that_were_added_early() {
    run_exactly_once(async |cluster| {
        let additions = requests(cluster, ApiKey::AddPartitionsToTxn);
        let member = start_on_backlog(cluster, LARGE).await;
        assert_copied_once(cluster, "no fault").await;

        let status = transactions(&member).await;
        assert_eq!(status.aborted, 0);
        assert!((3..=status.committed).contains(&(additions.count() as u64)), "{status:?}");
    });
}

#[test]
fn output_commits_once_whatever_becomes_of_the_end_and_the_request_behind_it() {
    let refused = |error: ErrorCode| Fate::Refuse(error.code());

    for (end, addition, aborts) in [
        (Fate::LoseResponse, Fate::Respond, 0),
        (Fate::RespondLate(secs(5)), Fate::Respond, 0),
        (Fate::ApplyLate(secs(5)), Fate::Respond, 0),
        (refused(ErrorCode::NotCoordinator), Fate::Respond, 0),
        (refused(ErrorCode::ConcurrentTransactions), Fate::ApplyLate(secs(1)), 0),
        (refused(ErrorCode::ProducerFenced), Fate::Respond, 1),
        (Fate::Respond, refused(ErrorCode::ConcurrentTransactions), 0),
        (Fate::Respond, refused(ErrorCode::TopicAuthorizationFailed), 0),
        (Fate::Respond, refused(ErrorCode::ProducerFenced), 1),
        (Fate::Respond, Fate::LoseResponse, 0),
        (Fate::Respond, Fate::Ignore, 0),
    ] {
        run_exactly_once(async |cluster| {
            let first_end = FirstEnd::default();
            let has_added = AtomicBool::new(false);
            cluster.brokers().set_script(move |request| {
                if first_end.is(request) {
                    return end;
                }

                let has_ended = first_end.connection.get().is_some();
                let follows_end = has_ended && request.api == ApiKey::AddPartitionsToTxn.code();
                if follows_end && !has_added.swap(true, SeqCst) { addition } else { Fate::Respond }
            });

            let case = format!("{end:?}, then {addition:?}");
            let member = start_on_backlog(cluster, LARGE).await;
            assert_copied_once(cluster, &case).await;
            assert_eq!(transactions(&member).await.aborted, aborts, "{case}");
        });
    }
}
