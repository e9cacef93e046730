//! Commits and offset reads of members whose group brokers coordinate.

mod bridges;
mod proofs;

use std::sync::Mutex;

use kafka_troupe_actors::testkit::OffsetsFault;

use crate::harness::*;

const SESSION: Duration = secs(6);
const NO_RETRIES: Property = ("offsets.commit.max.retries", "0");
const LONG_BACKOFF: Property = ("offsets.channel.backoff.ms", "30000");

fn under(protocol: Group, test: impl AsyncFnOnce(&TestCluster)) {
    let cluster = || {
        let cluster = cluster_in(protocol, 2);
        cluster.brokers().set_consumer_session(SESSION, secs(1));
        cluster.property("session.timeout.ms", "6000").property(DAILY_COMMIT.0, DAILY_COMMIT.1)
    };
    run_on(cluster, test);
}

fn under_both(test: impl AsyncFn(&TestCluster)) {
    protocols().filter(has_default_assignor).for_each(|protocol| under(protocol, &test));
}

async fn join(cluster: &TestCluster, id: &str, properties: &[Property<'_>]) -> (ConsumerHandle, Recorder) {
    let (seen, make) = recording();
    (builder(cluster, id, properties).subscription(topic().handle(make)).start().await.unwrap(), seen)
}

/// Gives the next requests of this kind the listed fates.
fn script(cluster: &TestCluster, api: ApiKey, fates: &[Fate]) {
    let fates = Mutex::new(Vec::from(fates).into_iter());
    cluster.brokers().set_script(move |request| {
        (request.api == api.code()).then(|| fates.lock().unwrap().next()).flatten().unwrap_or(Fate::Respond)
    });
}

/// Records each offset that Kafka stores from now on.
fn stored(cluster: &TestCluster) -> Recorder<i64> {
    let (stored, sink) = Recorder::pair();
    cluster.brokers().observe_offsets(move |it| sink.push(it.offset));
    stored
}

async fn commit(member: &ConsumerHandle) -> Result<usize, CommitError> {
    member.commit().await?.all()
}

#[test]
fn a_commit_that_a_rebalance_overtakes_is_retried_without_a_backoff_or_a_loss() {
    under_both(async |cluster| {
        produce(cluster, &["a"]);
        let (a, seen) = join(cluster, "a", &[NO_AUTO_COMMIT, NO_RETRIES, LONG_BACKOFF]).await;
        seen.next().await;
        let (before, began) = (cluster.brokers().group("g").generation, Instant::now());
        let sent = requests(cluster, ApiKey::OffsetCommit);
        cluster.brokers().spoil_offsets(OffsetsFault::CommitLate(secs(3)));
        let (outcome, _b) = tokio::join!(commit(&a), join(cluster, "b", &[]));
        assert_eq!((outcome, committed(cluster, 0), sent.count()), (Ok(1), Some(1), 2));
        assert!(began.elapsed() < millis(3500), "{:?}", began.elapsed());
        produce(cluster, &["b"]);
        assert_eq!(seen.settled().await, ["b"]);
        assert_eq!(cluster.brokers().group("g").generation, before + 1);
    });
}

#[test]
fn a_final_commit_does_not_wait_forever_for_the_rejoin_that_waits_for_it() {
    under(Group::Cooperative, async |cluster| {
        let eager = [
            ("partition.assignment.strategy", "range"),
            ("troupe.drain.timeout.ms", "2000"),
            ("session.timeout.ms", "60000"),
        ];
        produce(cluster, &["a"]);
        let (_a, seen) = join(cluster, "a", &eager).await;
        seen.next().await;
        script(cluster, ApiKey::OffsetCommit, &[Fate::Refuse(27); 100]);
        let (before, began) = (cluster.brokers().group("g").generation, Instant::now());
        let _b = join(cluster, "b", &eager).await;
        until_promptly("the next generation", || cluster.brokers().group("g").generation > before).await;
        assert!(began.elapsed() < secs(7), "{:?}", began.elapsed());
    });
}

#[test]
fn a_commit_of_a_lost_claim_is_not_retried_in_the_next_session() {
    under_both(async |cluster| {
        produce(cluster, &["a", "b"]);
        let (a, seen) = join(cluster, "a", &[NO_AUTO_COMMIT, LONG_BACKOFF]).await;
        seen.take(2).await;
        script(cluster, ApiKey::OffsetCommit, &[Fate::Refuse(14)]);
        let (outcome, ()) = tokio::join!(commit(&a), cluster.expire_session(&a));
        assert_eq!((outcome, committed(cluster, 0)), (Err(CommitError::Fenced(orders(0))), None));
        assert_eq!(seen.take(2).await, ["a", "b"]);
    });
}

#[test]
fn an_abandoned_commit_that_is_executed_late_does_not_rewind_the_next_owner() {
    under_both(async |cluster| {
        let stored = stored(cluster);
        produce(cluster, &["a"]);
        let (a, seen) = join(cluster, "a", &[]).await;
        seen.next().await;
        cluster.brokers().spoil_offsets(OffsetsFault::CommitLate(secs(40)));
        assert_eq!(commit(&a).await, Ok(1));
        a.shutdown().await;
        produce(cluster, &["b"]);
        let (b, seen) = join(cluster, "b", &[]).await;
        assert_eq!(seen.next().await, "b");
        // an empty group would accept a commit without a generation
        b.shutdown().await;
        sleep(secs(40)).await;
        assert!(stored.all().is_sorted() && committed(cluster, 0) == Some(2), "{:?}", stored.all());
    });
}

#[test]
fn a_failed_read_never_counts_as_a_missing_offset() {
    for fate in
        [Fate::RefuseGroup(113), Fate::RefuseGroup(25), Fate::RefusePartition(0, 88), Fate::OmitPartition(0)]
    {
        under_both(async |cluster| {
            produce(cluster, &["a", "b"]);
            cluster.brokers().store_offset("g", &orders(0), 1);
            script(cluster, ApiKey::OffsetFetch, &[fate; 8]);
            let reads = requests(cluster, ApiKey::OffsetFetch);
            let (_a, seen) = join(cluster, "a", &[LARGEST]).await;
            assert_eq!(seen.next().await, "b", "{fate:?}");
            let versions: Vec<_> = reads.all().iter().map(|(_, it)| it.version).collect();
            // KIP-848 then reads the offset once more, to refresh it
            assert_eq!(versions[..9], [7; 9], "version 7 requires stable offsets");
        });
    }
}

#[test]
fn offsets_are_not_read_from_an_isolated_former_coordinator() {
    under_both(async |cluster| {
        let brokers = cluster.brokers();
        produce(cluster, &["a"]);
        let (_a, seen) = join(cluster, "a", &[NO_AUTO_COMMIT]).await;
        seen.next().await;
        let former = brokers.coordinator().unwrap();
        brokers.isolate_coordinator(1 - former);
        // the session moves on, while the committer's idle connection stays open
        brokers.set_script(move |it| {
            match it.broker == former && it.api != ApiKey::OffsetFetch.code() && it.api > 9 {
                true => Fate::Close,
                false => Fate::Respond,
            }
        });
        seen.settled().await;
        cluster.create_topic("orders", 2);
        brokers.set_leader(&orders(1), Some(1 - former));
        produce_to(cluster, 1, &["committed", "new"]);
        brokers.store_offset("g", &orders(1), 1);
        assert_eq!(seen.next().await, "new");
    });
}

#[test]
fn a_large_commit_is_split_to_fit_the_offsets_topic() {
    under(Group::Cooperative, async |cluster| {
        // each record of the offsets topic repeats the name, so these are as large as 10,000 ordinary ones
        let name = "g".repeat(5000);
        cluster.create_topic("orders", 250);
        let (a, _) = join(cluster, "a", &[("group.id", &name), NO_AUTO_COMMIT]).await;
        cluster.group(&name).until_owned("orders").await;
        let sent = requests(cluster, ApiKey::OffsetCommit);
        assert_eq!((commit(&a).await, sent.count()), (Ok(250), 5));
    });
}
