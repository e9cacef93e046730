//! failures.md, "Rejected output": the invoice of one order is too large for its topic.

use kafka_troupe::producer::Outgoing;
use kafka_troupe::testkit::{Process, Simulation};
use kafka_troupe::{FailurePolicy, Subscription, Then};
use troupe_stories::number;
use troupe_ways::Group;

use crate::harness::{
    BAD_ORDER, Recipe, assert_at_least_once, assert_exactly_once, bad_numbers, good_numbers, letters_in,
    orders_in, recipe, some_orders,
};

const MAX_MESSAGE_BYTES: usize = 2_000;

#[derive(Clone, Copy, PartialEq)]
enum Guarantee {
    AtLeastOnce,
    ExactlyOnce,
}

/// Returns random bytes, because a transaction tries a record that is too large with gzip.
fn attachment(process: &Process) -> Vec<u8> {
    (0..2 * MAX_MESSAGE_BYTES).map(|_| process.random() as u8).collect()
}

fn invoicing(guarantee: Guarantee, group: Group) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = group.cluster(3).topic("orders", 2).topic("invoices", 1).topic("orders.dead", 1);
        let cluster = run.cluster(cluster);
        cluster.brokers().set_max_message_bytes("invoices", MAX_MESSAGE_BYTES);

        let has_transactions = guarantee == Guarantee::ExactlyOnce;
        let config = cluster.config("billing").property("troupe.exactly.once", &has_transactions.to_string());

        run.members(2, config, |builder, process| {
            let out = builder.output();
            let policy = FailurePolicy::retry(3).rejected_output(Then::DeadLetter("orders.dead".into()));

            builder.subscription(Subscription::topic("orders").on_failure(policy).handle_async(
                async move |order| {
                    let mut invoice = Outgoing::to("invoices").key(order.key()).value(order.value());
                    if number(&order.text()) == BAD_ORDER {
                        invoice = invoice.header("attachment", attachment(&process));
                    }

                    out.emit(&order, invoice)
                },
            ))
        });

        let sent = run.inputs("orders", some_orders());
        run.finish().await;

        let assert_all = if has_transactions { assert_exactly_once } else { assert_at_least_once };
        assert_all(&orders_in(&cluster, "invoices"), &good_numbers(&sent));
        assert_all(&letters_in(&cluster, "orders.dead"), &bad_numbers(&sent));
    })
}

recipe! {
    /// failures.md, "Rejected output": the input is dead-lettered, and the partition's other records are not affected.
    a_letter_for_rejected_output,
    Recipe {
        simulation: |group| invoicing(Guarantee::AtLeastOnce, group),
        usual_group: Group::Share,
        groups: |_| true,
    }
}

recipe! {
    /// failures.md, "Rejected output": with transactions, the letter commits instead of the output of its input.
    a_letter_for_rejected_output_in_a_transaction,
    Recipe {
        simulation: |group| invoicing(Guarantee::ExactlyOnce, group),
        usual_group: Group::Cooperative,
        groups: Group::is_broker_group,
    }
}
