//! `TestCluster::kill` interrupts the application between two writes.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::testkit::{self, TestCluster, until};
use kafka_troupe::{Builder, ConsumerHandle, Flush, HandlerResult, Record, Subscription};
use tokio::time::sleep;
use troupe_stories::Store;
use troupe_ways::{Consumer, Group, Way, Work};

type Writes = Store<Vec<&'static str>>;

async fn write_twice(writes: Writes) -> HandlerResult {
    writes.tables().push("first");
    sleep(Duration::from_secs(1)).await;
    writes.tables().push("second");
    Ok(())
}

fn work(writes: &Writes) -> Work {
    let writes = writes.clone();
    Arc::new(move |_| Box::pin(write_twice(writes.clone())))
}

fn builder(cluster: &TestCluster) -> Builder {
    cluster.builder(cluster.config("billing").build().unwrap())
}

/// Kills the member after its first write, and returns all that it has written a minute later.
async fn kill_between_writes(
    cluster: &TestCluster,
    member: &ConsumerHandle,
    writes: &Writes,
) -> Vec<&'static str> {
    until("the first write", || !writes.tables().is_empty()).await;
    cluster.kill(member).await;

    sleep(Duration::from_secs(60)).await;
    writes.tables().clone()
}

#[test]
fn a_kill_drops_the_running_call_in_every_way_to_consume() {
    let mut survivors = Vec::new();

    for group in [Group::Cooperative, Group::ZooKeeper, Group::Share] {
        for way in Way::ALL.into_iter().filter(|way| way.works_in(group)) {
            let written = testkit::run(async {
                let cluster = way.prepare(group.cluster(1).topic("orders", 1), 1);
                let writes = Writes::default();
                cluster.produce("orders", "1");

                let consumer = Consumer::new(way, work(&writes));
                let started = if way.runs_in_own_tasks() {
                    let config = cluster.config("billing").build().unwrap();
                    cluster
                        .start_process(config, async move |builder| consumer.spawn(builder, "orders").await)
                        .await
                } else {
                    consumer.spawn(builder(&cluster), "orders").await
                };

                let written = kill_between_writes(&cluster, &started.unwrap(), &writes).await;
                assert_eq!(cluster.group("billing").lag("orders"), 1, "{way:?} in {group:?}");
                written
            });

            if written != ["first"] {
                survivors.push(format!("{way:?} in {group:?}"));
            }
        }
    }

    assert_eq!(survivors, [""; 0]);
}

struct Flushing(Writes);

impl Actor for Flushing {
    type Context = Context<Self>;
}

impl Handler<Record> for Flushing {
    type Result = HandlerResult;

    fn handle(&mut self, _: Record, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

impl Handler<Flush> for Flushing {
    type Result = ResponseFuture<HandlerResult>;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> Self::Result {
        Box::pin(write_twice(self.0.clone()))
    }
}

#[derive(Clone, Copy, Debug)]
enum Writer {
    OnAssigned,
    Factory,
    FinalFlush,
    TaskOfHandler,
    AddedMember,
}

async fn start_writer(writer: Writer, cluster: &TestCluster, writes: Writes) -> ConsumerHandle {
    let orders = Subscription::topic("orders");
    let idle = |topic| Subscription::topic(topic).handle_async(async |_| anyhow::Ok(()));

    let builder = match writer {
        Writer::OnAssigned => builder(cluster)
            .on_assigned(async move |_| write_twice(writes.clone()).await)
            .subscription(idle("orders")),
        Writer::Factory => builder(cluster).subscription(orders.handle_partitions(async move |_| {
            write_twice(writes.clone()).await.map(|()| Flushing(Writes::default()))
        })),
        Writer::FinalFlush => builder(cluster)
            .subscription(orders.handle_partitions(async move |_| anyhow::Ok(Flushing(writes.clone())))),
        Writer::TaskOfHandler => builder(cluster).subscription(orders.handle_async(async move |_| {
            actix::spawn(write_twice(writes.clone()));
            anyhow::Ok(())
        })),
        Writer::AddedMember => {
            let first = builder(cluster).subscription(idle("others")).start().await.unwrap();
            let orders = orders.handle_async(async move |_| write_twice(writes.clone()).await);
            first.subscribe().subscription(orders).spawn().await.unwrap();
            return first;
        }
    };
    let member = builder.spawn().await.unwrap();

    if matches!(writer, Writer::FinalFlush) {
        cluster.group("billing").until_handled("orders").await;
        let leaving = member.clone();
        actix::spawn(async move { leaving.shutdown().await });
    }
    member
}

#[test]
fn a_kill_drops_all_other_code_that_the_member_runs() {
    for writer in
        [Writer::OnAssigned, Writer::Factory, Writer::FinalFlush, Writer::TaskOfHandler, Writer::AddedMember]
    {
        testkit::run(async {
            let cluster = TestCluster::without_zookeeper(1).topic("orders", 1).topic("others", 1);
            let writes = Writes::default();
            cluster.produce("orders", "1");

            let member = start_writer(writer, &cluster, writes.clone()).await;
            assert_eq!(kill_between_writes(&cluster, &member, &writes).await, ["first"], "{writer:?}");
        });
    }
}

struct Stopping(Writes);

impl Actor for Stopping {
    type Context = Context<Self>;

    fn stopped(&mut self, _: &mut Context<Self>) {
        self.0.tables().push("stopped");
    }
}

impl Handler<Record> for Stopping {
    type Result = HandlerResult;

    fn handle(&mut self, _: Record, _: &mut Context<Self>) -> HandlerResult {
        tokio::spawn(write_twice(self.0.clone()));
        Ok(())
    }
}

#[test]
fn stopped_and_the_tasks_of_tokio_spawn_still_run_as_documented() {
    testkit::run(async {
        let cluster = TestCluster::without_zookeeper(1).topic("orders", 1);
        let writes = Writes::default();
        cluster.produce("orders", "1");

        let shared = writes.clone();
        let orders = Subscription::topic("orders").handle(move || Stopping(shared.clone()));
        let member = builder(&cluster).subscription(orders).spawn().await.unwrap();

        assert_eq!(kill_between_writes(&cluster, &member, &writes).await, ["first", "stopped", "second"]);
    });
}
