//! Members of share groups. Unless a test says otherwise, locks last 30 s, and a record has five deliveries.

mod crashes;
mod failures;
mod gaps;
mod handlers;
mod locks;
mod pace;
mod returns;
mod starting;
mod waits;
mod writes;

use kafka_troupe::status::SharePartitionStatus;
use kafka_troupe::testkit::ShareState::{self, Accepted, Available, Dropped, Gap, Rejected};

use crate::harness::*;

const LIMIT: &str = "share.delivery.count.limit";

/// Runs a test with two brokers, and one partition of each topic.
fn run(test: impl AsyncFnOnce(&TestCluster)) {
    run_on(|| Group::Share.cluster(2).topic(DEAD, 1).topic(OUT, 1), test);
}

/// The state and the delivery count of each offset of the first partition.
fn records(cluster: &TestCluster) -> Vec<(ShareState, i16)> {
    group(cluster).share_records("orders", 0).into_iter().map(|it| (it.state, it.delivery_count)).collect()
}

/// Waits until the group has no lag, and returns its [`records`].
async fn settled(cluster: &TestCluster) -> Vec<(ShareState, i16)> {
    group(cluster).until_handled("orders").await;
    records(cluster)
}

fn locked(cluster: &TestCluster) -> usize {
    records(cluster).iter().filter(|(state, _)| matches!(state, ShareState::Acquired(_))).count()
}

async fn figures(handle: &ConsumerHandle) -> SharePartitionStatus {
    handle.status().await.unwrap().share.unwrap().partitions[&orders(0)].clone()
}

/// Waits until the member is failing, and returns why.
async fn faults(handle: &ConsumerHandle) -> String {
    for _ in 0..120 {
        if let Health::Failing { why } = handle.health().await {
            return why.join("; ");
        }
        sleep(secs(1)).await;
    }
    panic!("the member is not failing");
}

fn window(size: usize) -> Subscription {
    topic().in_flight(InFlight::window(size))
}

/// Starts three members with one place each, for which the job `slow` takes a second.
async fn three_workers(cluster: &TestCluster) -> [Script; 3] {
    let scripts = [(); 3].map(|()| Script::on("slow", Action::Sleep(secs(1))));

    for (number, script) in scripts.iter().enumerate() {
        let member =
            builder(cluster, &format!("m{number}"), &[]).subscription(topic().handle(script.factory()));
        member.start().await.unwrap();
    }
    sleep(secs(11)).await;
    scripts
}

fn slow_jobs_of(scripts: &[Script; 3]) -> [usize; 3] {
    scripts.each_ref().map(|script| script.done.all().iter().filter(|job| *job == "slow").count())
}

/// Appends this many jobs with the value `instant`, in batches of 500.
fn produce_instant(cluster: &TestCluster, partition: i32, jobs: usize) {
    for batch in vec!["instant"; jobs].chunks(500) {
        cluster.brokers().append(&orders(partition), batch);
    }
}

fn to_dead(times: u32) -> FailurePolicy {
    retry(times).then(Then::DeadLetter(DEAD.into()))
}

fn warnings(log: &Log) -> String {
    log.warnings().join("\n")
}
