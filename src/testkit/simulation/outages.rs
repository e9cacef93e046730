//! The outages of a story, during which effects fail or hang.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use tokio::time::Instant;

use super::fault::Fault;
use super::stage::Stage;
use super::story::{Call, OutagePlan};

/// How often one blocking effect fails within one instant before its outage ends.
///
/// Blocking code takes no simulated time, so a loop that repeats its effect until it succeeds would never see
/// the end.
const MOST_BLOCKED_ATTEMPTS: usize = 10;

pub(super) struct Outages {
    stage: Rc<Stage>,
    ongoing: RefCell<Vec<Outage>>,
    /// The instant of the last failure of a blocking effect.
    blocked_at: Cell<Option<Instant>>,
    /// How often each blocking effect has failed in that instant.
    blocked_attempts: RefCell<BTreeMap<String, usize>>,
}

struct Outage {
    fault: Fault,
    /// The name of the effects that it hits, or `None` for all.
    name: Option<String>,
    end: Instant,
}

/// What an outage does to an effect.
#[derive(Clone, Copy)]
pub(super) enum Obstacle {
    Fails,
    HangsUntil(Instant),
}

/// An effect that is about to reach its destination.
pub(super) struct Attempt<'a> {
    pub(super) process: &'a str,
    pub(super) name: &'a str,
    /// Such as `"insert" for input 7`.
    pub(super) effect: &'a str,
    pub(super) call: Call,
}

impl Outages {
    pub(super) fn new(stage: &Rc<Stage>) -> Self {
        Self {
            stage: Rc::clone(stage),
            ongoing: RefCell::default(),
            blocked_at: Cell::new(None),
            blocked_attempts: RefCell::default(),
        }
    }

    pub(super) fn is_any_ongoing(&self) -> bool {
        !self.ongoing.borrow().is_empty()
    }

    /// Begins an outage at an effect with this name. Call [`end_due`](Self::end_due) after its duration.
    pub(super) fn begin(&self, fault: Fault, name: &str, plan: OutagePlan) {
        let subject = if plan.hits_all_names { "every effect".to_owned() } else { format!("each {name:?}") };
        let verb = if fault == Fault::HungEffects { "hangs" } else { "fails" };
        let sentence = format!("An outage begins: {subject} {verb} for {} s.", plan.duration.as_secs_f64());
        self.stage.note_fault(fault, None, sentence);

        let name = (!plan.hits_all_names).then(|| name.to_owned());
        self.ongoing.borrow_mut().push(Outage { fault, name, end: Instant::now() + plan.duration });
    }

    /// Ends the outages whose time is over.
    pub(super) fn end_due(&self) {
        self.end_if(|outage| outage.end <= Instant::now(), "The outage ends.");
    }

    fn end_if(&self, is_over: impl Fn(&Outage) -> bool, sentence: &str) {
        for _outage in self.ongoing.borrow_mut().extract_if(.., |outage| is_over(outage)) {
            self.stage.tell(sentence.to_owned());
            self.stage.recovered_at.set(Some(Instant::now()));
        }
    }

    /// Returns what an outage does to an attempt, and tells that.
    pub(super) fn obstacle(&self, attempt: &Attempt<'_>) -> Option<Obstacle> {
        let Attempt { process, name, effect, call } = *attempt;
        let hits = |outage: &Outage| {
            call.can_suffer(outage.fault) && outage.name.as_ref().is_none_or(|hit_name| hit_name == name)
        };

        self.end_due();
        if call == Call::BlockingEffect && self.count_blocked_attempt(attempt) > MOST_BLOCKED_ATTEMPTS {
            self.end_if(hits, &format!("The outage ends, because {process} blocks its thread until then."));
        }

        let ongoing = self.ongoing.borrow();
        let outage = ongoing.iter().find(|outage| hits(outage))?;

        if outage.fault == Fault::HungEffects {
            self.stage.tell(format!("{process} tries {effect}, which hangs."));
            return Some(Obstacle::HangsUntil(outage.end));
        }
        self.stage.tell(format!("{process} tries {effect}, which fails."));
        Some(Obstacle::Fails)
    }

    /// Returns how often a process has tried this effect in this instant, including now.
    fn count_blocked_attempt(&self, attempt: &Attempt<'_>) -> usize {
        let mut attempts = self.blocked_attempts.borrow_mut();

        let now = Some(Instant::now());
        if self.blocked_at.replace(now) != now {
            attempts.clear();
        }

        let count = attempts.entry(format!("{} {}", attempt.process, attempt.effect)).or_default();
        *count += 1;
        *count
    }
}
