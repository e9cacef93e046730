//! producing.md, "The producer": an error says whether the record may be stored.

use std::time::Duration;

use kafka_troupe::Subscription;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::testkit::{Fate, Run, Simulation, TestCluster};
use kafka_troupe_proto::kafka::frame::ApiKey;
use troupe_stories::{Store, number};
use troupe_ways::Group;

use crate::harness::{
    Damage, Mistake, Recipe, Trigger, assert_exactly_once, duration_up_to, mistake, numbers, orders_in,
    recipe, some_orders,
};

const LONGEST_SILENCE: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, PartialEq)]
enum Resending {
    OnlyIfNotStored,
    Always,
}

/// Adds the fault `unanswered-writes`, during which the brokers store each write, and lose its response.
fn add_unanswered_writes(run: &Run, cluster: &TestCluster) {
    let cluster = cluster.clone();

    run.fault("unanswered-writes", async move |choice| {
        cluster.brokers().set_script(|request| {
            if request.api == ApiKey::Produce.code() { Fate::LoseResponse } else { Fate::Respond }
        });

        tokio::time::sleep(duration_up_to(LONGEST_SILENCE, choice)).await;
        cluster.brokers().set_script(|_| Fate::Respond);
    });
}

/// A redelivery would send the record again too, so the stories have no other faults.
fn archiving(resending: Resending, group: Group) -> Simulation {
    let simulation = Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("orders", 2));
        let archive =
            TestCluster::without_zookeeper(1).property("delivery.timeout.ms", "3000").topic("orders", 1);
        let uncertain = Store::<Vec<u64>>::default();
        add_unanswered_writes(&run, &archive);

        let shared_archive = archive.clone();
        let shared_uncertain = uncertain.clone();
        run.processes(1, cluster.config("mirror"), async move |builder, _| {
            let producer = shared_archive.producer().await;
            let uncertain = shared_uncertain.clone();

            let orders = Subscription::topic("orders").handle_async(async move |order| {
                match producer.send(Outgoing::to("orders").value(order.value())).await {
                    Err(error) if error.may_be_stored() && resending == Resending::OnlyIfNotStored => {
                        uncertain.tables().push(number(&order.text()));
                        Ok(())
                    }
                    sent => sent.map(drop),
                }
            });
            builder.subscription(orders).spawn().await.map(drop)
        });

        let mut expected = numbers(&run.inputs("orders", some_orders()));
        run.finish().await;

        let copies = orders_in(&archive, "orders");
        expected.retain(|order| copies.contains(order) || !uncertain.tables().contains(order));
        assert_exactly_once(&copies, &expected);
    });

    simulation.only([])
}

recipe! {
    /// producing.md, "The producer": if `may_be_stored()` is false, sending the record again cannot duplicate it.
    a_record_that_is_not_stored,
    Recipe {
        simulation: |group| archiving(Resending::OnlyIfNotStored, group),
        usual_group: Group::Cooperative,
        groups: |group| group == Group::Cooperative,
    }
}

mistake! {
    /// producing.md, "The producer": a record that may be stored is duplicated if you send it again.
    a_record_that_may_be_stored,
    Mistake {
        wrong: archiving(Resending::Always, Group::Cooperative),
        corrected: archiving(Resending::OnlyIfNotStored, Group::Cooperative),
        damage: Damage::Repeated,
        trigger: Trigger::OneOf(&["unanswered-writes"]),
        line: "v1 seed=595926195 members=1 inputs=16 own:unanswered-writes/at/3751/5790",
    }
}
