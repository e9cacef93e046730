//! Turns the totals of a member's actors into rates, and marks the actors that need attention. Reads no
//! clock.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::commits::round;
use crate::status::{ActorMetrics, OwnMessages};
use crate::web::picture::{Group, Load, Mark, OwnLoad};

/// The time over which the rates are measured.
const WINDOW_MS: i64 = 6_000;
/// How long an actor counts as restarting after a restart. This exceeds the longest backoff.
const RESTARTING_MS: i64 = 10_000;
/// How long a dropped message is reported.
const DROPPED_MS: i64 = 60_000;
/// An actor can count as saturated if it is busy for at least this fraction of the time.
pub(super) const SATURATED: f64 = 0.9;
/// The mean response time from which a server counts as slow.
const SLOW_SECONDS: f64 = 0.25;

/// The recent totals of the actors of one group's members.
#[derive(Default)]
pub(super) struct ActorLoads(BTreeMap<ActorKey, Recent>);

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ActorKey {
    member: String,
    actor: String,
}

#[derive(Default)]
struct Recent {
    /// Oldest first.
    samples: VecDeque<Sample>,
    restarted_at: Option<i64>,
    unanswered_at: Option<i64>,
    overflowed_at: Option<i64>,
}

struct Sample {
    at: i64,
    totals: ActorMetrics,
}

impl Sample {
    fn unanswered(&self) -> u64 {
        self.totals.shared.as_ref().map_or(0, |shared| shared.unanswered)
    }

    fn own_messages(&self) -> Option<&OwnMessages> {
        self.totals.shared.as_ref()?.own_messages.as_ref()
    }

    fn dropped(&self) -> u64 {
        self.own_messages().map_or(0, |own| own.dropped)
    }
}

impl ActorLoads {
    /// Records a sample, and fills in the load of each actor.
    pub(super) fn note(&mut self, group: &mut Group) {
        let mut before = std::mem::take(&mut self.0);

        // the totals of a silent member are old, and would make its actors look idle
        for (id, member) in group.members.iter_mut().filter(|(_, member)| !member.is_silent()) {
            for (name, actor) in &mut member.actors {
                let Some(totals) = actor.totals.clone() else { continue };
                let key = ActorKey { member: id.clone(), actor: name.clone() };

                let mut recent = before.remove(&key).unwrap_or_default();
                recent.add(Sample { at: group.at, totals });
                actor.load = recent.load();
                self.0.insert(key, recent);
            }
        }
    }
}

impl Recent {
    fn add(&mut self, sample: Sample) {
        if self.samples.back().is_some_and(|last| last.totals.restarts < sample.totals.restarts) {
            self.restarted_at = Some(sample.at);
        }
        if self.samples.back().is_some_and(|last| last.unanswered() < sample.unanswered()) {
            self.unanswered_at = Some(sample.at);
        }
        if self.samples.back().is_some_and(|last| last.dropped() < sample.dropped()) {
            self.overflowed_at = Some(sample.at);
        }

        // keep the latest sample that is at least as old as the window
        while self.samples.get(1).is_some_and(|second| sample.at - second.at >= WINDOW_MS) {
            self.samples.pop_front();
        }
        self.samples.push_back(sample);
    }

    /// `None` until there are two samples.
    fn load(&self) -> Option<Load> {
        let first = self.samples.front()?;
        let last = self.samples.back()?;
        if last.at <= first.at {
            return None;
        }

        let seconds = (last.at - first.at) as f64 / 1e3;
        let then = &first.totals;
        let now = &last.totals;

        let messages = now.messages.saturating_sub(then.messages);
        let requests = now.server_requests.saturating_sub(then.server_requests);
        let busy = fraction_of(seconds, now.busy_time.saturating_sub(then.busy_time));
        let waited = now.mailbox_time.saturating_sub(then.mailbox_time).as_secs_f64();
        // A request that hangs adds time but no further request, so the divisor is at least 1.
        let response =
            now.server_time.saturating_sub(then.server_time).as_secs_f64() / requests.max(1) as f64;

        let own = first.own_messages().zip(last.own_messages()).map(|(then, now)| OwnLoad {
            rate: round(now.handled.saturating_sub(then.handled) as f64 / seconds),
            busy_percent: percent(fraction_of(seconds, now.busy_time.saturating_sub(then.busy_time))),
            overflows: self.overflowed_at.is_some_and(|at| last.at - at < DROPPED_MS),
        });

        // A handler with several calls in flight is always busy, and may still keep up. The application's own
        // messages run one at a time.
        let is_full_of_own = own.as_ref().is_some_and(|own| own.busy_percent >= percent(SATURATED));
        let is_behind = now.waiting > 0 || messages == 0 || is_full_of_own;
        let mark = if self.restarted_at.is_some_and(|at| last.at - at < RESTARTING_MS) {
            Some(Mark::Restarting)
        } else {
            (busy >= SATURATED && is_behind).then_some(Mark::Saturated)
        };

        Some(Load {
            rate: round(messages as f64 / seconds),
            wait_ms: round(waited * 1e3 / messages.max(1) as f64),
            busy_percent: percent(busy),
            request_rate: (now.server_requests > 0).then(|| round(requests as f64 / seconds)),
            response_ms: round(response * 1e3),
            has_slow_server: response >= SLOW_SECONDS,
            drops_messages: self.unanswered_at.is_some_and(|at| last.at - at < DROPPED_MS),
            mark,
            own,
        })
    }
}

fn fraction_of(seconds: f64, part: Duration) -> f64 {
    (part.as_secs_f64() / seconds).min(1.0)
}

fn percent(fraction: f64) -> u8 {
    (fraction * 100.0).round() as u8
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The load after a sample every 2 s, each with the totals that `advance` has changed.
    fn after(samples: i64, mut advance: impl FnMut(i64, &mut ActorMetrics)) -> Load {
        let (mut recent, mut totals) = (Recent::default(), ActorMetrics::default());
        for number in 0..samples {
            advance(number, &mut totals);
            recent.add(Sample { at: number * 2_000, totals: totals.clone() });
        }
        recent.load().unwrap()
    }

    #[test]
    fn an_actor_is_saturated_only_while_it_is_busy_and_behind() {
        let busy = |messages, waiting| {
            after(9, |_, totals| {
                totals.busy_time += Duration::from_secs(2);
                totals.messages += messages;
                totals.waiting = waiting;
            })
        };

        assert_eq!((busy(10, 5).rate, busy(10, 5).busy_percent), (5.0, 100));
        assert_eq!(busy(10, 5).mark, Some(Mark::Saturated));
        assert_eq!(busy(0, 0).mark, Some(Mark::Saturated));
        assert_eq!(busy(10, 0).mark, None);
        assert_eq!(after(9, |_, totals| totals.waiting = 5).mark, None);
    }

    fn own_messages(totals: &mut ActorMetrics) -> &mut OwnMessages {
        totals.shared.get_or_insert_default().own_messages.get_or_insert_default()
    }

    #[test]
    fn the_own_messages_of_a_supervised_actor_have_their_rate_and_their_part_of_its_time() {
        let queried = |busy_ms| {
            after(9, |_, totals| {
                totals.busy_time += Duration::from_secs(2);
                totals.messages += 2;
                own_messages(totals).handled += 30;
                own_messages(totals).busy_time += Duration::from_millis(busy_ms);
            })
        };

        let load = queried(800);
        assert_eq!(load.own, Some(OwnLoad { rate: 15.0, busy_percent: 40, overflows: false }));
        assert_eq!((load.rate, load.busy_percent, load.mark), (1.0, 100, None));
        assert_eq!(queried(1_900).mark, Some(Mark::Saturated));
        assert_eq!(after(9, |_, totals| totals.shared = Some(Default::default())).own, None);
    }

    #[test]
    fn a_dropped_message_is_reported_for_a_minute() {
        let overflows = |samples| {
            let load = after(samples, |number, totals| own_messages(totals).dropped = (number > 0).into());
            load.own.unwrap().overflows
        };

        assert!(overflows(31));
        assert!(!overflows(32));
    }

    #[test]
    fn a_restart_is_marked_for_ten_seconds() {
        let restarted = |samples| after(samples, |number, totals| totals.restarts = (number > 0).into());

        assert_eq!(restarted(6).mark, Some(Mark::Restarting));
        assert_eq!(restarted(7).mark, None);
    }

    #[test]
    fn a_server_is_slow_by_its_mean_response_time_or_if_it_hangs() {
        let served = |requests| {
            after(9, |_, totals| {
                totals.server_requests += requests;
                totals.server_time += Duration::from_secs(2);
            })
        };

        assert_eq!((served(4).response_ms, served(4).has_slow_server), (500.0, true));
        assert!(served(0).has_slow_server);
        assert!(!served(100).has_slow_server);
    }
}
