//! Measures how long things stay somewhere, such as messages in a mailbox, including those that are still
//! there.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;

use crate::base::sync::lock;

/// The number of things in one place, and the time that they have spent there. Clones share their figures.
#[derive(Clone, Debug, Default)]
pub(crate) struct Occupancy(Arc<Mutex<Books>>);

/// The figures of an [`Occupancy`] at one time. The durations never fall.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Figures {
    /// The things that are there now.
    pub(crate) present: u64,
    /// The sum of all stays. Two things that stay for the same second add two seconds.
    pub(crate) spent: Duration,
    /// The time during which anything was there. Two things that stay for the same second add one second.
    pub(crate) occupied: Duration,
}

#[derive(Debug, Default)]
struct Books {
    figures: Figures,
    /// The time up to which the figures are complete. It is in the future during a grace period.
    settled_at: Option<Instant>,
    /// The same things in a larger place, of which this one is a part.
    in_whole: Option<Box<Stay>>,
}

impl Books {
    fn settle(&mut self) {
        let now = Instant::now();
        let Some(settled_at) = self.settled_at.filter(|_| self.figures.present > 0) else {
            self.settled_at = Some(now);
            return;
        };

        let elapsed = now.saturating_duration_since(settled_at);
        let present = u32::try_from(self.figures.present).unwrap_or(u32::MAX);
        self.figures.spent = self.figures.spent.saturating_add(elapsed.saturating_mul(present));
        self.figures.occupied += elapsed;
        self.settled_at = Some(now.max(settled_at));
    }
}

impl Occupancy {
    /// Counts `count` things for as long as the returned stay lives.
    pub(crate) fn enter(&self, count: u64) -> Stay {
        let mut stay = Stay { place: self.clone(), count: 0 };
        stay.resize(count);
        stay
    }

    /// Counts one thing, whose first `grace` adds no time if the place was empty.
    pub(crate) fn enter_with_grace(&self, grace: Duration) -> Stay {
        let stay = self.enter(1);

        let mut books = lock(&self.0);
        if books.figures.present == 1 {
            books.settled_at = Instant::now().checked_add(grace);
        }

        stay
    }

    /// Also counts this place's things in `whole`, from now on.
    pub(crate) fn make_part_of(&self, whole: &Self) {
        let mut books = lock(&self.0);
        books.in_whole = Some(Box::new(whole.enter(books.figures.present)));
    }

    pub(crate) fn figures(&self) -> Figures {
        let mut books = lock(&self.0);
        books.settle();
        books.figures
    }
}

/// Things that are counted in an [`Occupancy`] until this value is dropped.
#[derive(Debug)]
#[must_use = "the stay ends when this value is dropped"]
pub(crate) struct Stay {
    place: Occupancy,
    count: u64,
}

impl Stay {
    /// Changes the number of things, from now on.
    pub(crate) fn resize(&mut self, count: u64) {
        if count == self.count {
            return;
        }

        let mut books = lock(&self.place.0);
        books.settle();
        books.figures.present = books.figures.present.wrapping_sub(self.count).wrapping_add(count);
        self.count = count;

        let present = books.figures.present;
        if let Some(in_whole) = &mut books.in_whole {
            in_whole.resize(present);
        }
    }
}

impl Drop for Stay {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn stays_count_while_they_last() {
        let mailbox = Occupancy::default();
        advance(SECOND).await;

        let first = mailbox.enter(1);
        advance(SECOND).await;
        let mut others = mailbox.enter(3);
        advance(SECOND).await;
        assert_eq!(mailbox.figures(), Figures { present: 4, spent: 5 * SECOND, occupied: 2 * SECOND });

        drop(first);
        others.resize(2);
        advance(SECOND).await;
        drop(others);
        advance(SECOND).await;
        assert_eq!(mailbox.figures(), Figures { present: 0, spent: 7 * SECOND, occupied: 3 * SECOND });
    }

    #[tokio::test(start_paused = true)]
    async fn a_grace_period_adds_no_time_and_ends_with_its_stay() {
        let broker = Occupancy::default();

        let slow = broker.enter_with_grace(2 * SECOND);
        advance(SECOND).await;
        assert_eq!(broker.figures().spent, Duration::ZERO);
        advance(2 * SECOND).await;
        drop(slow);
        assert_eq!(broker.figures().spent, SECOND);

        drop(broker.enter_with_grace(10 * SECOND));
        let _next = broker.enter(1);
        advance(SECOND).await;
        assert_eq!(broker.figures().spent, 2 * SECOND);
    }
}
