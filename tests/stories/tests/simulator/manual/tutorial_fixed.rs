//! The service and the tests of `docs/tutorial.md`, after their fix.

use std::time::Duration;

use kafka_troupe::producer::Outgoing;
use kafka_troupe::{Builder, FailurePolicy, InFlight, MarkError as _, RecordId, Subscription, Then};

/// Stands for your database.
async fn book(_id: RecordId, _cents: u64) -> anyhow::Result<()> {
    tokio::time::sleep(Duration::from_millis(50)).await;
    Ok(())
}

fn billing(builder: Builder, book: impl AsyncFn(RecordId, u64) -> anyhow::Result<()> + Send + Sync + 'static) -> Builder {
    let out = builder.output();
    let invoices = Subscription::topic("invoices")
        .in_flight(InFlight::by_key(64))
        .on_failure(FailurePolicy::retry(3).then(Then::DeadLetter("invoices.dead".into())))
        .handle_async(async move |invoice| {
            let cents: u64 = invoice.text().parse().permanent()?;
            book(invoice.id(), cents).await.transient()?;
            let confirmation = Outgoing::to("confirmations").key(invoice.key()).value(format!("{cents} cents booked"));
            anyhow::Ok(out.emit(&invoice, confirmation)?)
        });
    builder.subscription(invoices)
}

pub fn an_outage_delays_a_confirmation_and_only_the_invalid_invoice_is_a_dead_letter() {
    use kafka_troupe::testkit::{self, TestCluster};
    use tokio::time::Instant;

    testkit::run(async {
        let cluster = TestCluster::without_zookeeper(1).topic("invoices", 4).topic("invoices.dead", 1).topic("confirmations", 4);
        let back_at = Instant::now() + Duration::from_secs(120);
        let ledger = async move |id, cents| {
            anyhow::ensure!(Instant::now() >= back_at, "the ledger is down");
            book(id, cents).await
        };
        let builder = cluster.builder(cluster.config("billing").build().unwrap());
        let member = billing(builder, ledger).start().await.unwrap();

        cluster.produce("invoices", "250");
        cluster.produce("invoices", "no number");
        cluster.group("billing").until_committed("invoices").await;

        let confirmations: Vec<_> = cluster.records("confirmations").iter().map(|it| it.text()).collect();
        assert_eq!(confirmations, ["250 cents booked"]);
        assert_eq!(cluster.records("invoices.dead").len(), 1);
        member.shutdown().await;
    });
}

pub fn each_invoice_is_booked_once() -> super::Fixed {
    use std::sync::{Arc, Mutex};
    use kafka_troupe::testkit::{Simulation, TestCluster};

    Simulation::new(async |run| {
        let cluster = TestCluster::without_zookeeper(1).topic("invoices", 4).topic("invoices.dead", 1).topic("confirmations", 4);
        let cluster = run.cluster(cluster);
        let bookings = Arc::new(Mutex::new(std::collections::BTreeMap::new()));

        let shared = Arc::clone(&bookings);
        run.members(2, cluster.config("billing").exactly_once(true), move |builder, process| {
            let bookings = Arc::clone(&shared);
            billing(builder, async move |id, cents| {
                let bookings = Arc::clone(&bookings);
                process.effect("book", move || bookings.lock().unwrap().insert(id, cents)).await?;
                Ok(())
            })
        });

        let sent = run.inputs("invoices", ["250", "100", "75", "900"]);
        run.finish().await;
        assert_eq!(cluster.records("confirmations").len(), sent.len(), "confirmations");
        assert_eq!(bookings.lock().unwrap().len(), sent.len(), "bookings");
    })
}
