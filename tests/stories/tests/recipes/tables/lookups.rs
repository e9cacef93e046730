//! tables.md, "Tables": a handler that stores each order that has a price.

use kafka_troupe::decoder::{Json, Utf8};
use kafka_troupe::testkit::{ErrorCode, Run, TestRecord};
use kafka_troupe::{HandlerResult, Record, Subscription, Table};
use troupe_stories::Connection;
use troupe_ways::Group;

use crate::harness::{
    Damage, Mistake, ORDERS, Recipe, Row, Rows, Scene, TOPIC, Trigger, Variant, assert_exactly_once, insert,
    mistake, recipe,
};

const PRICES: &str = "prices";

#[derive(Clone, Copy)]
enum Lookup {
    ReturningErrors,
    IgnoringErrors,
}

impl Lookup {
    async fn enrich(
        self,
        prices: &Table<String, u32>,
        database: &Connection<Rows>,
        order: Record,
    ) -> HandlerResult {
        let price = match self {
            Self::ReturningErrors => prices.get(&*order.text())?,
            Self::IgnoringErrors => prices.get(&*order.text()).unwrap_or_default(),
        };

        if price.is_some() {
            insert(database, vec![Row::of(&order)]).await?;
        }
        Ok(())
    }
}

impl Variant for Lookup {
    async fn story(self, run: Run, group: Group) {
        let scene = Scene::<Rows>::new(run, group);

        scene.cluster.create_topic(PRICES, 1);
        for order in 1..=ORDERS {
            scene.cluster.produce(PRICES, TestRecord::value("250").key(order.to_string()));
        }

        // The table loads as slowly as a large one, so that the first orders arrive before it is ready.
        scene.cluster.fail_fetches(PRICES, 0, ErrorCode::NotLeaderOrFollower, 20);

        let cluster = scene.cluster.clone();
        // idle fetches would dominate the cost of a story
        let config =
            scene.config().property("fetch.wait.max.ms", "2000").build().expect("the configuration is valid");
        scene.processes(scene.config(), async move |builder, database| {
            let prices = Table::<String, u32>::builder(config.clone(), PRICES, (Utf8, Json::new()));
            let prices = cluster.table(prices).spawn().await?;

            let enrich = async move |order| self.enrich(&prices, &database, order).await;
            builder.subscription(Subscription::topic(TOPIC).handle_async(enrich)).spawn().await?;
            Ok(())
        });

        let sent = scene.finish().await;
        assert_exactly_once(&scene.store.tables().orders(), &sent);
    }
}

recipe! {
    /// tables.md: a handler that returns the error of a lookup is retried, and its record is never skipped.
    returning_errors,
    Recipe {
        simulation: |group| Lookup::ReturningErrors.simulation(group),
        usual_group: Group::Cooperative,
        groups: Group::has_owners,
    }
}

mistake! {
    /// tables.md: a lookup that fails does not mean that the key is missing.
    ignoring_errors,
    Mistake {
        wrong: Lookup::IgnoringErrors.simulation(Group::Cooperative),
        corrected: Lookup::ReturningErrors.simulation(Group::Cooperative),
        damage: Damage::Lost,
        trigger: Trigger::Any,
        line: "v1 seed=502142137 members=1 inputs=3",
    }
}
