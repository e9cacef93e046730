//! The first simulation of `docs/testing.md`, after its fix.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use kafka_troupe::Subscription;
use kafka_troupe::testkit::{Simulation, TestCluster};

pub fn each_payment_is_booked_once() -> super::Fixed {
    Simulation::new(async |run| {
        let cluster = run.cluster(TestCluster::without_zookeeper(1).topic("payments", 2));
        let ledger = Arc::new(Mutex::new(BTreeMap::new()));

        let shared = Arc::clone(&ledger);
        run.members(2, cluster.config("billing"), move |builder, process| {
            let ledger = Arc::clone(&shared);
            builder.subscription(Subscription::topic("payments").handle_async(async move |payment| {
                let ledger = Arc::clone(&ledger);
                let book = move || ledger.lock().unwrap().insert(payment.id(), payment.text().into_owned());
                process.effect("book", book).await.map(drop)
            }))
        });

        let sent = run.inputs("payments", ["250", "100", "75", "900"]);
        run.finish().await;
        assert_eq!(ledger.lock().unwrap().len(), sent.len());
    })
}
