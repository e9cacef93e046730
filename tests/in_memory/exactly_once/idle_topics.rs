//! A member whose output goes to ever new topics forgets the idle ones, by beginning a new epoch.

use kafka_troupe::Output;
use kafka_troupe::producer::Outgoing;

use crate::exactly_once::transactions::{ON, run_exactly_once, transactions};
use crate::harness::*;
use crate::operations::connections::requested_topics;
use crate::producing::start_with;

/// Starts a member that emits each input to the topic that its value names.
async fn start_router(cluster: &TestCluster) -> ConsumerHandle {
    let subscribe = |out: Output| {
        topic().handle_async(async move |record| {
            let output = Outgoing::to(record.text().to_string()).value("routed");
            HandlerResult::Ok(out.emit(&record, output)?)
        })
    };

    let (member, _) = start_with(cluster, &[ON], subscribe).await;
    member
}

/// Creates `count` topics, and returns their names.
fn create_tenants(cluster: &TestCluster, count: usize) -> Vec<String> {
    let tenants = Vec::from_iter((0..count).map(|number| format!("tenant-{number}")));
    for tenant in &tenants {
        cluster.create_topic(tenant, 1);
    }

    tenants
}

/// Sends one input for each of these topics, and waits until all are committed.
async fn route_to(cluster: &TestCluster, topics: &[String]) {
    let values = Vec::from_iter(topics.iter().map(String::as_str));
    produce_batch(cluster, &values);
    group(cluster).until_committed("orders").await;
}

#[test]
fn many_idle_topics_are_forgotten_and_their_later_output_is_stored_once() {
    run_exactly_once(async |cluster| {
        let tenants = create_tenants(cluster, 70);
        let member = start_router(cluster).await;
        route_to(cluster, &tenants).await;

        // Even without input, the member commits now and then, which lets it begin the new epoch.
        sleep(secs(120)).await;

        let topics = requested_topics(cluster);
        sleep(secs(120)).await;
        assert_eq!(topics(), ["orders"]);

        // In the old epoch, a broker would take these batches for duplicates of the first ones.
        route_to(cluster, &tenants).await;
        for tenant in &tenants {
            assert_eq!(cluster.records(tenant).len(), 2, "{tenant}");
        }
        assert_eq!(transactions(&member).await.aborted, 0);
    });
}

#[test]
fn neither_a_few_idle_topics_nor_many_busy_ones_cost_an_epoch() {
    for (count, pause) in [(10, secs(120)), (70, secs(20))] {
        run_exactly_once(async |cluster| {
            let tenants = create_tenants(cluster, count);
            let _member = start_router(cluster).await;
            route_to(cluster, &tenants).await;

            let epochs = requests(cluster, ApiKey::InitProducerId);
            for _ in 0..5 {
                sleep(pause).await;
                route_to(cluster, &[OUT.to_owned()]).await;
                route_to(cluster, &tenants).await;
            }
            assert_eq!(epochs.count(), 0, "{count} topics");
        });
    }
}
