//! operations.md, "Faults in code", and failures.md, "Skipping a record": an operator frees a stopped partition.

use std::time::Duration;

use kafka_troupe::status::FaultKind;
use kafka_troupe::testkit::Simulation;
use kafka_troupe::{ConsumerHandle, MarkError as _, Subscription};
use troupe_stories::{Store, number};
use troupe_ways::Group;

use crate::harness::{
    Damage, Mistake, Recipe, Trigger, assert_at_least_once, good_numbers, mistake, recipe, some_orders,
    validate,
};

const INSPECTION_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, Copy)]
enum Action {
    Skip,
    SeekToEnd,
}

/// Acts on each stopped record until the member has ended.
async fn operate(member: &ConsumerHandle, action: Action) {
    while let Ok(status) = member.status().await {
        for fault in status.faults.iter().filter(|fault| fault.kind == FaultKind::RecordFailed) {
            let partition = fault.partition.as_ref().expect("a failed record has a partition");
            let offset = fault.offset.expect("a failed record has an offset");

            // If the action fails, the partition's owner reports the record again.
            match action {
                Action::Skip => _ = member.skip(&partition.topic, partition.partition, offset).await,
                Action::SeekToEnd => _ = member.seek_to_end(&partition.topic, partition.partition).await,
            }
        }

        tokio::time::sleep(INSPECTION_INTERVAL).await;
    }
}

fn operating(action: Action, group: Group) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("orders", 2));
        let rows = Store::<Vec<u64>>::default();

        let shared = rows.clone();
        run.processes(2, cluster.config("billing"), async move |builder, process| {
            let database = shared.through(process);
            let orders = Subscription::topic("orders").handle_async(async move |record| {
                let order = validate(number(&record.text())).permanent()?;
                database.transact("insert", move |rows| rows.push(order)).await.transient()
            });

            let member = builder.subscription(orders).spawn().await?;
            operate(&member, action).await;
            anyhow::Ok(())
        });

        let sent = run.inputs("orders", some_orders());
        run.finish().await;
        assert_at_least_once(&rows.tables(), &good_numbers(&sent));
    })
}

recipe! {
    /// failures.md, "Skipping a record": no other record is lost.
    a_skip,
    Recipe {
        simulation: |group| operating(Action::Skip, group),
        usual_group: Group::Cooperative,
        groups: Group::has_owners,
    }
}

mistake! {
    /// failures.md, "Skipping a record": any other seek drops or repeats records.
    a_seek_instead_of_a_skip,
    Mistake {
        wrong: operating(Action::SeekToEnd, Group::Cooperative),
        corrected: operating(Action::Skip, Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::NoFault,
        line: "v1 seed=264548409 members=1 inputs=7-8",
    }
}
