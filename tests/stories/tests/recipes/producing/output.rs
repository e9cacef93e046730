//! producing.md, "Output": one result for each input.

use kafka_troupe::Subscription;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::testkit::{Fault, Simulation};
use troupe_ways::Group;

use crate::harness::{
    Damage, Mistake, Recipe, Trigger, add_refused_writes, assert_at_least_once, assert_exactly_once,
    assert_in_order, mistake, numbers, orders_in, recipe, some_orders,
};

fn billing(group: Group) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("orders", 4).topic("invoices", 2));
        add_refused_writes(&run, &cluster, "invoices");

        run.members(2, cluster.config("billing"), |builder, _| {
            let out = builder.output();
            builder.subscription(Subscription::topic("orders").handle_async(async move |order| {
                out.emit(&order, Outgoing::to("invoices").key(order.key()).value(order.value()))
            }))
        });

        let sent = run.inputs("orders", some_orders());
        run.finish().await;

        let invoices = orders_in(&cluster, "invoices");
        assert_at_least_once(&invoices, &numbers(&sent));
        if group != Group::Share {
            assert_in_order(&invoices);
        }
    })
}

#[derive(Clone, Copy)]
enum Writing {
    Emits,
    Sends,
}

/// The handler writes its invoice, and then makes a call that can fail. No fault redelivers a record that has succeeded.
fn billing_before_a_call(writing: Writing, group: Group) -> Simulation {
    let simulation = Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("orders", 4).topic("invoices", 2));

        run.members(2, cluster.config("billing"), move |builder, process| {
            let out = builder.output();
            builder.subscription(Subscription::topic("orders").handle_async(async move |order| {
                let invoice = Outgoing::to("invoices").key(order.key()).value(order.value());
                match writing {
                    Writing::Emits => out.emit(&order, invoice)?,
                    Writing::Sends => drop(out.send(invoice).await?),
                }

                anyhow::Ok(process.effect("notify", || ()).await?)
            }))
        });

        let sent = run.inputs("orders", some_orders());
        run.finish().await;
        assert_exactly_once(&orders_in(&cluster, "invoices"), &numbers(&sent));
    });

    simulation.only([Fault::FailedEffect, Fault::LostEffectResponse])
}

recipe! {
    /// producing.md, "Output": no commit passes an input whose output is not stored, and order is kept.
    an_emitted_invoice,
    Recipe {
        simulation: billing,
        usual_group: Group::Bridge,
        groups: |_| true,
    }
}

recipe! {
    /// producing.md, "Output": a failed attempt emits nothing.
    a_failed_attempt,
    Recipe {
        simulation: |group| billing_before_a_call(Writing::Emits, group),
        usual_group: Group::Consumer,
        groups: Group::has_owners,
    }
}

mistake! {
    /// producing.md, "Output": `send` writes a record without an input, so a failed attempt does not withdraw it.
    a_send_in_a_failed_attempt,
    Mistake {
        wrong: billing_before_a_call(Writing::Sends, Group::Consumer),
        corrected: billing_before_a_call(Writing::Emits, Group::Consumer),
        damage: Damage::Repeated,
        trigger: Trigger::OneOf(&["failed-effect", "lost-effect-response"]),
        line: "v1 seed=264548409 members=1 inputs=2 lost-effect-response/after/notify/2/1",
    }
}
