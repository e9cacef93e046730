//! state.md, "Windows": defer each input, emit the total, and then acknowledge the last receipt.

use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::producer::{Outgoing, Output};
use kafka_troupe::testkit::Simulation;
use kafka_troupe::{FailurePolicy, Flush, HandlerResult, PartitionClaim, Receipt, Record, Subscription};
use troupe_stories::{Group, number};

use crate::cases::{BROKER_GROUPS, Mistake, OWNING_GROUPS, Recipe, mistake, recipe};
use crate::checks::{
    Damage, assert_at_least_once, assert_exactly_once, numbers, orders_in, some_orders, total_of,
};
use crate::outages::{add_refused_writes, add_rejected_records};

#[derive(Clone, Copy, PartialEq)]
enum Variant {
    AsAdvised,
    /// Keeps the final flush open too.
    HandsOverWhole,
    DefersNothing,
    AcknowledgesBeforeEmitting,
    /// Neither closes the window nor keeps it open when a flush is due.
    IgnoresFlushes,
    DiscardsRejectedTotals,
}

#[derive(Clone, Copy)]
struct Timing {
    window: Duration,
    flush_after: Duration,
}

/// The times of the manual.
const MINUTES: Timing = Timing { window: Duration::from_secs(300), flush_after: Duration::from_secs(60) };
/// Most timed faults begin within 12 s, so these windows close and are flushed among them.
const SECONDS: Timing = Timing { window: Duration::from_secs(4), flush_after: Duration::from_secs(1) };

#[derive(Clone, Copy, PartialEq)]
enum Guarantee {
    AtLeastOnce,
    ExactlyOnce,
}

struct Window {
    variant: Variant,
    length: Duration,
    claim: PartitionClaim,
    output: Output,
    orders: Vec<u64>,
    last: Option<Receipt>,
}

impl Window {
    fn close(&mut self) -> HandlerResult {
        if matches!(self.variant, Variant::AcknowledgesBeforeEmitting | Variant::DefersNothing) {
            return self.close_in_two_calls();
        }

        if let Some(receipt) = self.last.clone() {
            let total = Outgoing::to("counts").value(total_of(self.orders.iter().copied()));
            self.claim.close_window(&self.output, [total], receipt)?;
        }

        self.orders.clear();
        self.last = None;
        Ok(())
    }

    fn close_in_two_calls(&mut self) -> HandlerResult {
        if let Some(receipt) = self.last.take() {
            receipt.acknowledge();
        }

        if !self.orders.is_empty() {
            let total = total_of(self.orders.iter().copied());
            self.claim.emit(&self.output, Outgoing::to("counts").value(total))?;
        }

        self.orders.clear();
        Ok(())
    }
}

impl Actor for Window {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.run_interval(self.length, |window, ctx| {
            if window.close().is_err() {
                ctx.stop();
            }
        });
    }
}

impl Handler<Record> for Window {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        self.orders.push(number(&record.text()));
        if self.variant != Variant::DefersNothing {
            self.last = Some(self.claim.defer(&record));
        }

        Ok(())
    }
}

impl Handler<Flush> for Window {
    type Result = HandlerResult;

    fn handle(&mut self, flush: Flush, _: &mut Context<Self>) -> HandlerResult {
        if flush.is_forced || (flush.is_final && self.variant != Variant::HandsOverWhole) {
            return self.close();
        }

        if self.variant != Variant::IgnoresFlushes {
            flush.keep_open();
        }
        Ok(())
    }
}

fn windows(variant: Variant, timing: Timing, guarantee: Guarantee, group: Group) -> Simulation {
    Simulation::new(async move |run| {
        let cluster = run.cluster(group.cluster(3).topic("clicks", 2).topic("counts", 1));
        add_refused_writes(&run, &cluster, "counts");
        add_rejected_records(&run, &cluster, "counts");

        let has_transactions = guarantee == Guarantee::ExactlyOnce;
        let config = cluster.config("windows").property("troupe.exactly.once", &has_transactions.to_string());

        run.members(2, config, move |builder, _| {
            let mut clicks = Subscription::topic("clicks").flush_after(timing.flush_after);
            if variant == Variant::DiscardsRejectedTotals {
                clicks = clicks.on_failure(FailurePolicy::default().discard_rejected_totals());
            }

            let output = builder.output();
            builder.subscription(clicks.handle_partitions(async move |claim| {
                let output = output.clone();
                anyhow::Ok(Window {
                    variant,
                    length: timing.window,
                    claim,
                    output,
                    orders: Vec::new(),
                    last: None,
                })
            }))
        });

        let sent = run.inputs("clicks", some_orders());
        run.finish().await;

        let counted = orders_in(&cluster, "counts");
        match guarantee {
            Guarantee::AtLeastOnce => assert_at_least_once(&counted, &numbers(&sent)),
            Guarantee::ExactlyOnce => assert_exactly_once(&counted, &numbers(&sent)),
        }
    })
}

fn short_windows(variant: Variant) -> Simulation {
    windows(variant, SECONDS, Guarantee::ExactlyOnce, Group::Classic)
}

recipe! {
    /// state.md, "Windows": no commit passes a window before its total is stored.
    windows_of_five_minutes,
    Recipe {
        simulation: |group| windows(Variant::AsAdvised, MINUTES, Guarantee::AtLeastOnce, group),
        usual_group: Group::Classic,
        groups: OWNING_GROUPS,
    }
}

recipe! {
    /// exactly-once.md, "State and windows": each record is in exactly one total, and a rejected total costs no record.
    windows_in_transactions,
    Recipe {
        simulation: |group| windows(Variant::AsAdvised, SECONDS, Guarantee::ExactlyOnce, group),
        usual_group: Group::Consumer,
        groups: BROKER_GROUPS,
    }
}

recipe! {
    /// state.md, "Windows": to hand a window over whole, keep the final flush open too.
    windows_that_are_handed_over_whole,
    Recipe {
        simulation: |group| windows(Variant::HandsOverWhole, SECONDS, Guarantee::AtLeastOnce, group),
        usual_group: Group::ZooKeeper,
        groups: OWNING_GROUPS,
    }
}

mistake! {
    /// state.md, "Windows": defer each input. By exactly-once.md, no input repeats the output of `claim.emit` otherwise.
    inputs_that_are_not_deferred,
    Mistake {
        wrong: short_windows(Variant::DefersNothing),
        corrected: short_windows(Variant::AsAdvised),
        damage: Damage::Lost,
        triggers: &["kill", "aborted-transaction", "isolation", "refused-writes", "rejected-records"],
        line: "v1 seed=264548409 members=1 inputs=8 kill/at/1908/4632",
    }
}

mistake! {
    /// state.md, "Windows": emit the total, and only then acknowledge the last receipt.
    a_receipt_before_its_total,
    Mistake {
        wrong: short_windows(Variant::AcknowledgesBeforeEmitting),
        corrected: short_windows(Variant::AsAdvised),
        damage: Damage::Lost,
        triggers: &["kill", "aborted-transaction", "isolation", "refused-writes", "rejected-records"],
        line: "v1 seed=595926195 members=1 inputs=16 own:rejected-records/at/2944/3482",
    }
}

mistake! {
    /// state.md, "The life of an actor": a flush acknowledges all deferred records, unless the actor keeps them open.
    a_flush_that_is_not_kept_open,
    Mistake {
        wrong: short_windows(Variant::IgnoresFlushes),
        corrected: short_windows(Variant::AsAdvised),
        damage: Damage::Lost,
        triggers: &["kill", "aborted-transaction", "isolation", "refused-writes", "rejected-records"],
        line: "v1 seed=264548409 members=1 inputs=8 kill/at/1908/4632",
    }
}

mistake! {
    /// failures.md, "Rejected totals": `discard_rejected_totals` drops a total, and commits its records.
    a_discarded_total,
    Mistake {
        wrong: short_windows(Variant::DiscardsRejectedTotals),
        corrected: short_windows(Variant::AsAdvised),
        damage: Damage::Lost,
        triggers: &["rejected-records"],
        line: "v1 seed=595926195 members=1 inputs=16 own:rejected-records/at/2944/3482",
    }
}
