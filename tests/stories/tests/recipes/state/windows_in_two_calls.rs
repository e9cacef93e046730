//! `state.md`, "Windows". A total lists its orders, so that a check can tell a loss from a repeat.

use std::time::Duration;

use actix::prelude::*;
use kafka_troupe::producer::{Outgoing, Output};
use kafka_troupe::testkit::Run;
use kafka_troupe::{Flush, HandlerResult, PartitionClaim, Receipt, Record, Subscription};
use troupe_stories::Group;

use crate::cases::{Harm, Mistake, Variant};
use crate::scene::{OUTPUT, Scene, TOPIC, assert_at_least_once};

#[derive(Clone, Copy, PartialEq)]
enum Windows {
    FiveMinutes,
    Recipe,
    HandedOverWhole,
    NotDeferring,
    NotKeptOpen,
    NotClosedAtTheEnd,
}

impl Windows {
    /// Timed faults occur in a story's first 12 s, so most variants close and flush their windows within that time.
    fn length(self) -> Duration {
        Duration::from_secs(if self == Self::FiveMinutes { 300 } else { 10 })
    }

    fn subscription(self) -> Subscription {
        let orders = Subscription::topic(TOPIC);
        if self == Self::FiveMinutes { orders } else { orders.flush_after(Duration::from_secs(1)) }
    }
}

struct Window {
    variant: Windows,
    claim: PartitionClaim,
    output: Output,
    orders: Vec<String>,
    last: Option<Receipt>,
}

impl Window {
    fn close(&mut self) -> HandlerResult {
        if !self.orders.is_empty() {
            self.claim.emit(&self.output, Outgoing::to(OUTPUT).value(self.orders.join(" ")))?;
        }
        if let Some(receipt) = self.last.take() {
            receipt.acknowledge();
        }

        self.orders.clear();
        Ok(())
    }
}

impl Actor for Window {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.run_interval(self.variant.length(), |window, ctx| {
            if window.close().is_err() {
                ctx.stop();
            }
        });
    }
}

impl Handler<Record> for Window {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        self.orders.push(record.text().into_owned());
        if self.variant != Windows::NotDeferring {
            self.last = Some(self.claim.defer(&record));
        }
        Ok(())
    }
}

impl Handler<Flush> for Window {
    type Result = HandlerResult;

    fn handle(&mut self, flush: Flush, _: &mut Context<Self>) -> HandlerResult {
        if flush.is_final && self.variant == Windows::NotClosedAtTheEnd {
            return Ok(());
        }
        if flush.is_forced || (flush.is_final && self.variant != Windows::HandedOverWhole) {
            return self.close();
        }

        if self.variant != Windows::NotKeptOpen {
            flush.keep_open();
        }
        Ok(())
    }
}

impl Variant for Windows {
    async fn story(self, run: Run, group: Group) {
        let scene = Scene::<()>::new(run, group);

        scene.members(scene.config(), move |builder, _| {
            let output = builder.output();
            let open = async move |claim| {
                anyhow::Ok(Window {
                    variant: self,
                    claim,
                    output: output.clone(),
                    orders: Vec::new(),
                    last: None,
                })
            };
            builder.subscription(self.subscription().handle_partitions(open))
        });

        let sent = scene.finish().await;
        assert_at_least_once(&scene.numbers_in(OUTPUT), &sent);
    }
}

/// `state.md`, "Windows", with the times of the manual.
#[test]
#[ignore = "long run"]
fn windows_of_five_minutes_pass_in_each_group() {
    crate::cases::check_in_each_group(Windows::FiveMinutes);
}

recipe! {
    /// `state.md`, "Windows": no commit passes a window before its total is stored.
    recipe: Windows::Recipe, Group::Classic
}

recipe! {
    /// `state.md`, "Windows": to hand a window over whole, keep the final flush open too.
    handed_over_whole: Windows::HandedOverWhole, Group::Consumer
}

mistake! {
    /// `state.md`, "Windows": defer each input.
    not_deferring: Mistake {
        wrong: Windows::NotDeferring,
        corrected: Windows::Recipe,
        group: Group::Classic,
        harm: Harm::Lost,
        line: "v1 seed=264548409 members=1 inputs=7 kill/at/9705/8895",
    }
}

mistake! {
    /// `state.md`, "The life of an actor": `Ok` acknowledges all deferred records, unless the actor keeps them open.
    not_kept_open: Mistake {
        wrong: Windows::NotKeptOpen,
        corrected: Windows::Recipe,
        group: Group::Classic,
        harm: Harm::Lost,
        line: "v1 seed=264548409 members=1 inputs=7 kill/at/9705/8895",
    }
}

mistake! {
    /// `state.md`, "Windows": the final flush must close the window, or keep it open.
    not_closed_at_the_end: Mistake {
        wrong: Windows::NotClosedAtTheEnd,
        corrected: Windows::Recipe,
        group: Group::ZooKeeper,
        harm: Harm::Lost,
        line: "v1 seed=595926195 members=2 inputs=3 join/at/1660/6771",
    }
}
