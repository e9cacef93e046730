//! The settings that a subscription gives to the handlers of its streams.

use std::iter;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use kafka_troupe_proto::group::FailurePolicy;
use kafka_troupe_proto::letters::{self, LetterFormat};
use kafka_troupe_proto::schemas::dead_letter::v1::DeadLetter;
use kafka_troupe_proto::zk::topic_filter::TopicFilter;
use kafka_troupe_proto::{Origin, TopicPartition};

use super::doubt::Doubt;
use super::errors::cause::TimedOut;
use super::mode::Mode;
use super::shared_actor::SharedParts;
use super::shared_actor::blame::OtherCauses;
use super::shared_actor::isolation::Isolation;
use super::shared_actor::supervision::Supervision;
use super::shared_actor::target::AnyTarget;
use super::telemetry::meter::Meter;
use crate::base::failure_log::FailureLog;
use crate::base::signal::Signal;
use crate::data::record::{ErrorKind, HandlerError, Record};
use crate::data::registry::{GiveUpCounts, GiveUpLimit, OwnedPartition, StreamSettings};

/// The delivery settings of a subscription.
#[derive(Clone, Debug, Default)]
pub(crate) struct Handling {
    pub(crate) on_failure: FailurePolicy,
    /// Slows down `on_failure` while no call succeeds.
    pub(crate) doubt: Arc<Doubt>,
    /// The number of the retry topic that the stream reads, or 0 for the subscribed topic.
    pub(crate) stage: usize,
    /// The subscription's filter, unless it names its topics.
    pub(crate) filter: Option<TopicFilter>,
    /// How old a record of the subscribed topics must be before it is delivered.
    pub(crate) delay: Option<Duration>,
    /// The topics whose handlers forward records to the subscribed topic, if the application has declared
    /// that.
    pub(crate) sources: Option<Arc<[Arc<str>]>>,
    /// The time limit of one call.
    pub(crate) timeout: Option<Duration>,
    /// Dropping a call's future would not end the call, so neither `timeout` nor a skip can cancel it.
    pub(crate) uncancellable: bool,
    pub(crate) mode: Mode,
    /// Set if the partitions have durable state: the topic that stores it.
    pub(crate) changelog: Option<Arc<str>>,
    /// Set if the handler is an actor that the application has started.
    pub(crate) target: Option<Arc<dyn AnyTarget>>,
    /// Set if the handler is a `SharedActor`.
    pub(crate) supervision: Option<Arc<Supervision>>,
    /// Why the start must refuse the mode.
    pub(crate) refusal: Option<&'static str>,
    pub(crate) log: FailureLog,
}

/// The [`Handling`] of a subscription, with what one of its streams adds. Each driver has this.
pub(crate) struct StreamHandling {
    of_subscription: Handling,
    pub(crate) settings: Arc<StreamSettings>,
    /// The counters of the stream.
    pub(crate) meter: Meter,
    /// Admits the calls that the stream's driver makes in an actor's context.
    pub(crate) isolation: Arc<Isolation>,
    /// The beginning of the member's shutdown.
    pub(crate) shutdown: Signal,
}

impl Deref for StreamHandling {
    type Target = Handling;

    #[inline]
    fn deref(&self) -> &Handling {
        &self.of_subscription
    }
}

impl Handling {
    /// Adds what belongs to one stream, whose handlers count their calls in `meter`.
    pub(crate) fn for_stream(
        &self,
        settings: &Arc<StreamSettings>,
        shutdown: &Signal,
        meter: &Meter,
    ) -> StreamHandling {
        // With `send_to`, the handler is a closure, which asks the actor's isolation itself.
        let isolation = match self.shared_actor() {
            Some(actor) if self.shares_context() => Arc::clone(&actor.isolation),
            _ => Arc::default(),
        };

        isolation.set_stuck_after(settings.handler_stuck);
        if let Some(actor) = self.mailed_actor() {
            actor.isolation.set_stuck_after(settings.handler_stuck);
        }

        StreamHandling {
            of_subscription: self.clone(),
            settings: Arc::clone(settings),
            meter: meter.clone(),
            isolation,
            shutdown: shutdown.clone(),
        }
    }

    /// Whether the driver runs in the context of a supervised or attached actor, beside other streams and the
    /// application's messages.
    #[inline]
    pub(crate) fn shares_context(&self) -> bool {
        matches!(self.mode, Mode::Attached) || self.supervision.is_some()
    }

    /// The actor that all streams of the subscription share, if there is one.
    pub(crate) fn shared_actor(&self) -> Option<&Arc<SharedParts>> {
        match &self.supervision {
            Some(supervision) => Some(&supervision.shared),
            None => Some(self.target.as_ref()?.shared()),
        }
    }

    /// Why a stream that shares its actor's context makes no call although it has records, and what to do.
    pub(crate) fn why_actor_is_busy(&self) -> Option<&'static str> {
        match self.mode {
            Mode::Attached => Some(
                "its actor is too busy to take a record, because actix serves the application's messages \
                 first; start the actor with SharedActor::start, and replace attach_to with handle_shared",
            ),
            _ if self.supervision.is_some() => {
                Some("its actor is held up in a message or another stream's call; find what that waits for")
            }
            _ => None,
        }
    }

    /// The actor of `send_to` or `send_batches_to`.
    pub(crate) fn mailed_actor(&self) -> Option<&Arc<SharedParts>> {
        self.shared_actor().filter(|_| !self.shares_context())
    }

    /// What else may have ended the handler during a call. `is_only_call` means that the driver has no other,
    /// and has run none after it.
    pub(crate) fn other_causes(&self, is_only_call: bool) -> OtherCauses {
        if self.shares_context() {
            OtherCauses::Application
        } else if is_only_call {
            OtherCauses::None
        } else {
            OtherCauses::Calls
        }
    }

    /// The mark of an error. Under `FailurePolicy::transient_timeouts`, a timeout counts as transient.
    pub(crate) fn kind_of(&self, error: &HandlerError) -> Option<ErrorKind> {
        if self.on_failure.has_transient_timeouts() && error.is::<TimedOut>() {
            return Some(ErrorKind::Transient);
        }
        error.kind()
    }

    /// Checks that a letter for one of these records cannot begin an endless exchange with another group.
    ///
    /// Two groups read `orders.*`, and write to `orders.dead-a` and `orders.dead-b`. Each would fail on the
    /// other's letter, and answer it with a new one.
    ///
    /// # Errors
    /// Describes a record that is a letter about a topic which this subscription reads too.
    pub(crate) fn check_no_letter_loop(&self, records: &[Record]) -> Result<(), String> {
        // each record of a retry topic is such a letter
        if self.stage > 0 {
            return Ok(());
        }

        for record in records {
            let is_read = |topic: &str| {
                topic == record.topic() || self.filter.as_ref().is_some_and(|it| it.allows(topic, &[]))
            };

            if let Some(letter) = letters_in(record).find(|letter| is_read(&letter.topic)) {
                return Err(format!(
                    "offset {} holds a letter of group {:?} about {}, and a letter about it could return \
                     without end; change the filter or the dead-letter topics so that this subscription \
                     leaves out {}",
                    record.offset(),
                    letter.group,
                    letter.topic,
                    record.topic()
                ));
            }
        }
        Ok(())
    }

    /// Counts records that the policy is about to skip or dead-letter.
    ///
    /// # Errors
    /// Describes the policy's limit if the records would exceed it. They are then not counted.
    pub(crate) fn count_given_up(&self, claim: &OwnedPartition, records: &[Record]) -> Result<(), String> {
        match claim.give_up_counts.get() {
            Some(counts) => self.count_given_up_in(counts, &claim.topic_partition, records),
            None => Ok(()),
        }
    }

    /// Like [`Self::count_given_up`], for records that were read from `partition` with or without a claim.
    pub(crate) fn count_given_up_in(
        &self,
        give_up_counts: &GiveUpCounts,
        partition: &TopicPartition,
        records: &[Record],
    ) -> Result<(), String> {
        let Some((most, span)) = self.on_failure.limit() else { return Ok(()) };

        let origins = Vec::from_iter(records.iter().map(|record| self.counted_as(partition, record)));

        let is_within_limit = give_up_counts.take(partition, &origins, GiveUpLimit { most, span });
        if is_within_limit {
            return Ok(());
        }

        Err(format!(
            "the failure policy gives up at most {most} of {span} records (give_up_at_most), and a retry of \
             the partition begins that count again"
        ))
    }

    /// Whether [`Self::count_given_up`] would accept this record. Counts nothing.
    pub(crate) fn has_room_to_give_up(&self, claim: &OwnedPartition, record: &Record) -> bool {
        let Some((most, span)) = self.on_failure.limit() else { return true };
        let Some(counts) = claim.give_up_counts.get() else { return true };

        let (origin, offset) = self.counted_as(&claim.topic_partition, record);
        counts.has_room(&origin, offset, GiveUpLimit { most, span })
    }

    /// The partition and offset under which a record counts. One of a retry topic counts as the record that
    /// it retries.
    fn counted_as(&self, partition: &TopicPartition, record: &Record) -> (TopicPartition, i64) {
        if self.stage == 0 {
            return (partition.clone(), record.offset());
        }

        let Origin { topic, partition, offset, .. } = record.origin();
        (TopicPartition::new(topic, partition), offset)
    }

    /// The delay of the topics that the stream reads, be they subscribed or a retry topic.
    pub(crate) fn delay(&self) -> Option<Duration> {
        let Some(index) = self.stage.checked_sub(1) else { return self.delay };
        let (_topic, delay) = self.on_failure.stages().get(index)?;
        Some(*delay)
    }

    /// Like [`delay`](Self::delay), but `None` in a retry topic.
    pub(crate) fn subscribed_delay(&self) -> Option<Duration> {
        self.delay.filter(|_| self.stage == 0)
    }
}

/// The letter that a record is, and then the letter that each one wraps.
fn letters_in(record: &Record) -> impl Iterator<Item = DeadLetter> {
    let stored = letters::read(record.key(), record.value(), record.timestamp(), record.headers());

    // A redriven record is back in its topic, and may still have the headers of its failure.
    let outermost =
        stored.filter(|it| it.format != LetterFormat::Spring || it.letter.topic != record.topic());

    let wrapped = |outer: &DeadLetter| {
        let inner = letters::read(None, outer.value.as_deref(), None, iter::empty())?;
        Some(inner.letter)
    };
    iter::successors(outermost.map(|stored| stored.letter), wrapped)
}
