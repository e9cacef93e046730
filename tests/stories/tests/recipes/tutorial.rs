//! tutorial.md: a service that books invoices in a ledger, and writes a receipt for each.

use std::time::Duration;

use kafka_troupe::producer::Outgoing;
use kafka_troupe::testkit::Simulation;
use kafka_troupe::{Builder, FailurePolicy, InFlight, MarkError as _, RecordId, Subscription, Then};
use troupe_stories::{Connection, Store, number};
use troupe_ways::Group;

use crate::harness::{
    Damage, Mistake, Recipe, Trigger, assert_at_least_once, assert_exactly_once, assert_in_order,
    bad_numbers, good_numbers, letters_in, mistake, orders_in, recipe, some_orders, validate,
};

#[derive(Clone, Copy, PartialEq)]
enum Variant {
    /// Step 3, which promises each result at least once.
    AtLeastOnce,
    /// Step 6.
    ExactlyOnce,
    WithoutTransactions,
    WithoutUniqueKey,
}

struct Booking {
    id: RecordId,
    cents: u64,
}

fn billing(builder: Builder, variant: Variant, ledger: Connection<Vec<Booking>>) -> Builder {
    let has_unique_key = matches!(variant, Variant::ExactlyOnce | Variant::WithoutTransactions);
    let book = async move |booking: Booking| {
        tokio::time::sleep(Duration::from_millis(50)).await;

        let insert = move |bookings: &mut Vec<Booking>| {
            let is_conflict = has_unique_key && bookings.iter().any(|other| other.id == booking.id);
            if !is_conflict {
                bookings.push(booking);
            }
        };
        anyhow::Ok(ledger.transact("book", insert).await?)
    };

    let out = builder.output();
    let invoices = Subscription::topic("invoices")
        .in_flight(InFlight::by_key(64))
        .on_failure(FailurePolicy::retry(3).then(Then::DeadLetter("invoices.dead".into())))
        .handle_async(async move |invoice| {
            let cents = validate(number(&invoice.text())).permanent()?;
            book(Booking { id: invoice.id(), cents }).await.transient()?;

            let receipt = Outgoing::to("receipts").key(invoice.key()).value(cents.to_string());
            anyhow::Ok(out.emit(&invoice, receipt)?)
        });
    builder.subscription(invoices)
}

fn service(variant: Variant, group: Group) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = group.cluster(3).topic("invoices", 4).topic("invoices.dead", 4).topic("receipts", 4);
        let cluster = run.cluster(cluster);
        let ledger = Store::<Vec<Booking>>::default();

        let has_transactions = matches!(variant, Variant::ExactlyOnce | Variant::WithoutUniqueKey);
        let config = cluster.config("billing").property("troupe.exactly.once", &has_transactions.to_string());

        let shared = ledger.clone();
        run.members(2, config, move |builder, process| billing(builder, variant, shared.through(process)));

        let sent = run.inputs("invoices", some_orders());
        run.finish().await;

        let assert_all =
            if variant == Variant::AtLeastOnce { assert_at_least_once } else { assert_exactly_once };
        let booked: Vec<_> = ledger.tables().iter().map(|booking| booking.cents).collect();
        let receipts = orders_in(&cluster, "receipts");

        assert_all(&booked, &good_numbers(&sent));
        assert_all(&receipts, &good_numbers(&sent));
        assert_all(&letters_in(&cluster, "invoices.dead"), &bad_numbers(&sent));
        assert_in_order(&receipts);
    })
}

recipe! {
    /// tutorial.md, step 3: an outage delays a receipt, and only the invalid invoice is a dead letter.
    a_slow_service_and_a_receipt,
    Recipe {
        simulation: |group| service(Variant::AtLeastOnce, group),
        usual_group: Group::Cooperative,
        groups: Group::has_owners,
    }
}

recipe! {
    /// tutorial.md, step 6: with transactions and a unique key, each invoice has one receipt and one booking.
    each_receipt_once,
    Recipe {
        simulation: |group| service(Variant::ExactlyOnce, group),
        usual_group: Group::Static,
        groups: Group::is_broker_group,
    }
}

mistake! {
    /// tutorial.md, step 6, and producing.md: without `troupe.exactly.once`, a redelivered input is emitted again.
    receipts_without_transactions,
    Mistake {
        wrong: service(Variant::WithoutTransactions, Group::Static),
        corrected: service(Variant::ExactlyOnce, Group::Static),
        damage: Damage::Repeated,
        trigger: Trigger::OneOf(&["kill", "isolation", "zombie"]),
        line: "v1 seed=768712127 members=1 inputs=14-15 kill/after/book/15/1",
    }
}

mistake! {
    /// tutorial.md, step 6, and exactly-once.md: an effect outside Kafka needs `id()` as a unique key.
    bookings_without_a_unique_key,
    Mistake {
        wrong: service(Variant::WithoutUniqueKey, Group::Static),
        corrected: service(Variant::ExactlyOnce, Group::Static),
        damage: Damage::Repeated,
        trigger: Trigger::OneOf(&["kill", "lost-effect-response", "aborted-transaction", "isolation", "zombie"]),
        line: "v1 seed=264548409 members=1 inputs=11 kill/after/book/11/1",
    }
}
