//! `troupe.exactly.once` under random faults.

use kafka_troupe::testkit::TestRecord;

use crate::exactly_once::transactions::ON;
use crate::harness::*;
use crate::producing::{copy, output};

/// Members come, go, crash and meet failing requests, while each record is copied, retried or dead-lettered.
async fn storm(cluster: &TestCluster, handler: SyncWay, seed: u64) {
    use ApiKey::*;
    eprintln!("seed {seed}");
    let retries = handler.way.supports_retry_topics();
    for (topic, partitions) in [(OUT, 2), ("retry", 1), ("dead", 1)] {
        cluster.create_topic(topic, partitions);
    }
    let start = async |number: u32| {
        let builder = builder(cluster, &format!("m{number}"), &[ON, ("session.timeout.ms", "10000")]);
        let out = builder.output();
        let work = move |record: &Record| {
            copy(&out, record)?;
            let fails = record.text().ends_with("13")
                || (retries && record.text().ends_with('7') && record.topic() == "orders");
            if fails { Err(HandlerError::at(record, "deliberate")) } else { Ok(()) }
        };
        let policy =
            if retries { retry(0).retry_topics([("retry", secs(1))]).allow_reordering() } else { retry(0) };
        let subscription = topic().on_failure(policy.then(Then::DeadLetter("dead".into())));
        builder.subscription(handler.subscribe(subscription, Arc::new(work))).spawn().await.unwrap()
    };
    let plain_commits = requests(cluster, OffsetCommit);
    let fates = std::sync::Mutex::new(fastrand::Rng::with_seed(seed));
    cluster.brokers().set_script(move |it| {
        let apis = [Produce, InitProducerId, AddPartitionsToTxn, AddOffsetsToTxn, TxnOffsetCommit, EndTxn];
        let mut random = fates.lock().unwrap();
        match random.u8(..60) {
            _ if apis.iter().all(|api| api.code() != it.api) => Fate::Respond,
            0 => Fate::LoseResponse,
            1 => Fate::Close,
            2 => Fate::ApplyLate(millis(random.u64(3_400..3_700))),
            3 => Fate::Refuse(random.choice([14, 15, 16, 47, 51, 90, 120]).unwrap()),
            _ => Fate::RespondLate(millis(random.u64(..20))),
        }
    });
    let (mut random, mut members) = (fastrand::Rng::with_seed(seed), vec![start(0).await, start(1).await]);
    for number in 0..400 {
        cluster.produce("orders", TestRecord::value(number.to_string()).key((number % 9).to_string()));
        sleep(millis(random.u64(..150))).await;
        let member = &mut members[random.usize(..2)];
        match random.u8(..100) {
            0 => cluster.kill(&std::mem::replace(member, start(number + 2).await)).await,
            1 => _ = std::mem::replace(member, start(number + 2).await).shutdown().await,
            2 => _ = cluster.brokers().evict("g", &status(member).await.consumer_id),
            3 => _ = cluster.brokers().abort_transactions(),
            4 => cluster.brokers().set_coordinator(Some(random.i32(0..2)), millis(200)),
            5 | 6 => {
                member.joined().await.unwrap();
                let mut actors = status(member).await.actors;
                crash(member, &actors.swap_remove(random.usize(..actors.len())).name);
            }
            _ => {}
        }
    }
    cluster.brokers().set_script(|_| Fate::Respond);
    until("all output", || output(cluster).len() + cluster.records("dead").len() >= 400).await;
    for topic in ["orders", "retry"] {
        group(cluster).until_committed(topic).await;
    }
    let mut copies = Vec::from_iter(output(cluster).iter().map(|it| it.parse::<u32>().unwrap()));
    for key in (0..9).filter(|_| keeps_order(handler.way)) {
        assert!(copies.iter().filter(|it| *it % 9 == key && *it % 10 != 7).is_sorted(), "{copies:?}");
    }
    copies.sort_unstable();
    assert_eq!(copies, Vec::from_iter((0..400).filter(|it| it % 100 != 13)));
    assert_eq!(
        (cluster.records("retry").len(), cluster.records("dead").len()),
        (if retries { 44 } else { 0 }, 4)
    );
    assert_eq!(plain_commits.count(), 0);
}

fn handlers() -> Vec<SyncWay> {
    SyncWay::handlers().filter(|handler| handler.way.supports_exactly_once()).collect()
}

/// Consecutive seeds take the handlers and the protocols in turn.
fn storms(seeds: impl Iterator<Item = u64>) {
    let handlers = handlers();
    let protocols = Vec::from_iter(protocols());

    for seed in seeds {
        let handler = handlers[seed as usize % handlers.len()];
        let protocol = protocols[seed as usize % protocols.len()];

        let cluster = || prepared_for(handler.way, cluster_in(protocol, 2), 3);
        run_on(cluster, async |cluster| storm(cluster, handler, seed).await);
    }
}

#[test]
fn every_kind_of_handler_commits_each_result_once_despite_faults() {
    // The seeds of one way for each driver. The further seeds below take every way.
    let ways = [Way::Closure, Way::ByKey, Way::ByPartition, Way::Batches, Way::GatheredClosure, Way::State];
    let seeds = (0..).zip(handlers()).filter(|(_, handler)| ways.contains(&handler.way));

    storms(seeds.map(|(seed, _)| seed));
}

#[test]
#[ignore = "long run: more seeds"]
fn many_more_storms() {
    storms((troupe_audit::seed(100)..).take(60));
}
