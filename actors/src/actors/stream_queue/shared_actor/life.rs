//! Tells each driver in the context of the application's actor where that actor has ended.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};

use super::MailboxId;
use crate::actors::stream_queue::errors::panicking::Ending;

thread_local! {
    /// The actors of this thread that have drivers.
    static ACTORS: RefCell<Vec<Weak<RunningActor>>> = const { RefCell::new(Vec::new()) };
}

/// An actor from its start until its end or its restart, which drop all its drivers.
struct RunningActor {
    mailbox: MailboxId,
    /// The end that a driver has seen, as the other drivers are told of it.
    seen_end: RefCell<Option<Ending>>,
    /// The end has dropped one of the drivers already.
    has_dropped_driver: Cell<bool>,
}

/// One driver's part in the life of its actor.
pub(crate) struct Life {
    actor: Rc<RunningActor>,
    /// The panic or the `ctx.stop()` that has happened during this driver's last poll.
    own_end: Option<Ending>,
}

impl Life {
    /// Adds a driver to the actor that has this mailbox, and runs on this thread.
    pub(crate) fn join(mailbox: MailboxId) -> Self {
        let actor = ACTORS.with_borrow_mut(|actors| {
            actors.retain(|actor| actor.strong_count() > 0);

            let known = actors.iter().filter_map(Weak::upgrade).find(|actor| actor.mailbox == mailbox);
            known.unwrap_or_else(|| {
                let actor = Rc::new(RunningActor {
                    mailbox,
                    seen_end: RefCell::default(),
                    has_dropped_driver: Cell::new(false),
                });
                actors.push(Rc::downgrade(&actor));
                actor
            })
        });

        Self { actor, own_end: None }
    }

    /// Begins a poll of the driver, and returns whether it may deliver.
    ///
    /// If `Actor::stopping` returns `Running::Continue`, actix goes on polling after a stop, which was then
    /// no end. It also polls once more after a panic.
    #[inline]
    pub(crate) fn continues(&mut self) -> bool {
        let mut seen_end = self.actor.seen_end.borrow_mut();
        if matches!(*seen_end, Some(Ending::InOtherStream { panic: Some(_) })) {
            return false;
        }

        *seen_end = None;
        self.own_end = None;
        true
    }

    /// Notes an end that has happened while this driver was polled.
    pub(crate) fn note_end(&mut self, ending: Ending) {
        let panic = ending.panic().map(Into::into);

        self.actor.seen_end.replace(Some(Ending::InOtherStream { panic }));
        self.own_end = Some(ending);
    }

    /// Notes that the actor's end drops this driver. Returns `true` for the first of its drivers.
    pub(crate) fn note_drop(&self) -> bool {
        !self.actor.has_dropped_driver.replace(true)
    }

    /// Why the driver's actor has ended.
    pub(crate) fn ending(&self) -> Ending {
        let seen_end = self.actor.seen_end.borrow().clone();

        self.own_end.clone().or(seen_end).unwrap_or_default()
    }
}
