//! A producer that needs no group: a buffer and its writer, on a thread of their own.

mod admission;
mod exit;
#[cfg(feature = "testkit")]
pub(crate) mod observing;
mod supervisor;

use std::fmt::{self, Display};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::prelude::*;
use kafka_troupe_proto::config::ProducerConfig;
use kafka_troupe_proto::health::{self, Health};
use kafka_troupe_proto::producer::LARGEST_RECORD;
use kafka_troupe_proto::{Outgoing, OutputProblem};
use tokio::time::timeout;

#[cfg(feature = "testkit")]
use crate::base::process::MemoryProcess;
use crate::base::supervise::Slot;
use crate::base::sync::lock;
use crate::clients::broker_connection::{ConnectOptions, Transport};
use crate::clients::brokers::ClusterClient;
use crate::clients::zookeeper::ZooKeeperAsync;
use crate::data::traces::SendSpan;
use crate::services::admin::cluster_of;
use crate::services::writer::{
    Awaited, Buffer, Delivery, Limits, OutputError, OutputStatus, Settings, Undelivered, WriterSetup,
    Written, trace_context,
};
use crate::system::consumer_system::StartError;
use crate::system::threads::{PRODUCER, Thread};
use admission::Admission;
use exit::Exit;
use supervisor::{Close, Contact, Shared, Supervisor};

/// The longest that a start waits for a bootstrap server.
const START_LIMIT: Duration = Duration::from_secs(30);

/// Writes records to Kafka without a group or a subscription, under tokio or actix. Clones are cheap, and
/// share one buffer and one thread.
///
/// Every write waits for all in-sync replicas and is idempotent, so retries neither duplicate nor reorder
/// records. Dropping the last clone closes the producer. When the runtime that started it ends, as it does
/// when `main` returns, that runtime waits up to `troupe.shutdown.timeout.ms` for the enqueued records, and
/// any that remain are logged as an error.
///
/// ```no_run
/// use std::time::Duration;
/// use kafka_troupe::config::ProducerConfigBuilder;
/// use kafka_troupe::producer::{Outgoing, Producer};
/// # async fn run() -> Result<(), Box<dyn std::error::Error>> {
/// let producer = Producer::start(ProducerConfigBuilder::new().bootstrap_servers("localhost:9092")).await?;
/// producer.send(Outgoing::to("orders").key("7").value("paid")).await?; // waits until it is stored
/// producer.enqueue(Outgoing::to("clicks").value("/cart")).await?; // waits only for room
/// producer.close(Duration::from_secs(10)).await?;
/// # Ok(()) }
/// ```
pub struct Producer {
    running: Arc<Running>,
    /// The failures that this clone's next flush leaves out: those that preceded the clone, or that its
    /// flushes have returned.
    reported_failures: Mutex<Undelivered>,
}

/// What all clones of a producer share. It is dropped with the last of them, which closes the producer.
struct Running {
    shared: Arc<Shared>,
    admission: Admission,
    config: ProducerConfig,
    supervisor: Addr<Supervisor>,
    /// The failures that a flush of any clone has returned, and that a close therefore leaves out.
    reported_failures: Mutex<Undelivered>,
    /// All failures up to the end of the last close, if there was one.
    closed_with: Mutex<Option<Undelivered>>,
    /// `None` if the actors run on the caller's thread.
    exit: Option<Arc<Exit>>,
    /// The simulated process that has started the producer.
    #[cfg(feature = "testkit")]
    process: Option<MemoryProcess>,
}

/// The state and the counters of a [`Producer`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProducerStatus {
    /// The producer's `client.id`.
    pub client_id: String,
    /// What the producer has written.
    pub output: OutputStatus,
    /// The enqueued records that have failed since the start, and are not in their topics.
    pub not_stored: u64,
    /// The enqueued records that have failed since the start, but may be in their topics.
    pub in_doubt: u64,
    /// The part of `buffer.memory` that is in use.
    pub buffered_bytes: u64,
    /// How often the producer's writer was restarted after a panic.
    pub restarts: u64,
    /// Whether any broker has responded since the start.
    pub has_connected: bool,
    /// Whether the producer refuses further records.
    pub is_closed: bool,
    /// Why the producer is failing: brokers refuse its security settings, a record has waited for 15 s, or a
    /// topic has been unable to take any record within the last 15 s.
    pub problem: Option<String>,
}

/// Starting.
impl Producer {
    /// Starts a producer, and waits until a broker has responded. `config` is a [`ProducerConfig`] or its
    /// builder.
    ///
    /// # Errors
    /// Fails if there is no runtime, a property is invalid, the brokers refuse the security settings, or no
    /// bootstrap server responds within `request.timeout.ms` (at most 30 s).
    pub async fn start(config: impl TryInto<ProducerConfig, Error: Display>) -> Result<Self, StartError> {
        Self::spawn(config).await?.connected().await
    }

    /// Starts a producer without waiting for any broker. It accepts records at once, and is not ready until
    /// it has connected.
    ///
    /// # Errors
    /// Fails if there is no runtime, a property is invalid, or a security setting is unusable.
    pub async fn spawn(config: impl TryInto<ProducerConfig, Error: Display>) -> Result<Self, StartError> {
        let config = checked_config(config)?;
        let runtime = tokio::runtime::Handle::try_current().map_err(|_| StartError::NoSystem)?;
        let shared = prepare(&config, Transport::default()).await?;

        let at_end = || {};
        let thread = Thread::own(PRODUCER, at_end).map_err(StartError::Thread)?;
        let supervisor = Supervisor::new(Arc::clone(&shared), thread.system());
        let supervisor = Supervisor::start_in_arbiter(&thread.arbiter(), |_| supervisor);

        let exit = Exit::watch(Arc::clone(&shared), config.client().shutdown_timeout, &runtime);
        Ok(Self::new(shared, config, supervisor, Some(exit)))
    }

    /// Starts a producer for in-memory brokers, whose actors run on the current actix `System`.
    #[cfg(feature = "testkit")]
    #[doc(hidden)]
    pub async fn in_memory(
        config: impl TryInto<ProducerConfig, Error: Display>,
        brokers: crate::clients::broker_connection::memory::MemoryBrokers,
    ) -> Result<Self, StartError> {
        let config = checked_config(config)?;
        if !System::is_registered() {
            return Err(StartError::OutsideTestkit);
        }

        let transport = Transport::Memory { brokers, client: config.client().client_id.clone() };
        let shared = prepare(&config, transport).await?;

        let supervisor = Supervisor::new(Arc::clone(&shared), None).start();
        Self::new(shared, config, supervisor, None).connected().await
    }

    fn new(
        shared: Arc<Shared>,
        config: ProducerConfig,
        supervisor: Addr<Supervisor>,
        exit: Option<Arc<Exit>>,
    ) -> Self {
        let admission = Admission::new(Arc::clone(&shared.buffer), config.max_block());
        let running = Running {
            shared,
            admission,
            config,
            supervisor,
            reported_failures: Mutex::default(),
            closed_with: Mutex::default(),
            exit,
            #[cfg(feature = "testkit")]
            process: MemoryProcess::current(),
        };

        Self { running: Arc::new(running), reported_failures: Mutex::default() }
    }

    /// Waits until a broker has responded, or has refused the security settings.
    async fn connected(self) -> Result<Self, StartError> {
        let limit = self.running.config.client().socket_timeout.min(START_LIMIT);
        let mut contacts = self.running.shared.contact.subscribe();
        let responded = contacts.wait_for(|contact| !matches!(contact, Contact::Unreached(_)));
        // after a timeout, the last contact says what went wrong
        let _ = timeout(limit, responded).await;

        let config = self.running.config.client();
        let servers =
            if config.finds_brokers_in_zookeeper() { "zookeeper.connect" } else { "bootstrap.servers" };

        match contacts.borrow().clone() {
            Contact::Made => Ok(self),
            Contact::Refused(why) => Err(StartError::Security(why)),
            Contact::Unreached(why) => Err(StartError::Output(format!(
                "no broker has responded in {limit:?}: {why}; check {servers}"
            ))),
        }
    }

    #[cfg(feature = "chaos")]
    pub(crate) fn writer(&self) -> &WriterSetup {
        &self.running.shared.writer
    }
}

fn checked_config(
    config: impl TryInto<ProducerConfig, Error: Display>,
) -> Result<ProducerConfig, StartError> {
    config.try_into().map_err(|error| StartError::Output(error.to_string()))
}

/// The most warnings about properties that a start logs.
const MAX_WARNINGS: usize = 20;

/// Creates the buffer and the writer's setup, without starting an actor.
async fn prepare(config: &ProducerConfig, transport: Transport) -> Result<Arc<Shared>, StartError> {
    let delivery_timeout = config.delivery_timeout();
    let config = config.client();

    let mut notices = config.unreported().iter();
    for notice in notices.by_ref().take(MAX_WARNINGS) {
        tracing::warn!("{notice}");
    }
    if notices.len() > 0 {
        tracing::warn!("{} more properties have warnings", notices.len());
    }

    let settings = Settings::of(config).map_err(StartError::Output)?;

    let mut connect = ConnectOptions::from(config);
    connect.transport = transport;
    connect.prepare().await.map_err(StartError::Security)?;
    let brokers = cluster_of(config, Arc::new(ZooKeeperAsync));

    let limits = Limits {
        linger: config.output_linger,
        max_bytes: config.output_max_bytes as usize,
        delivery_timeout,
        expiry: "delivery.timeout.ms has passed",
    };
    let buffer = Buffer::new(Slot::default(), limits);

    let client = ClusterClient::new(&brokers, connect);
    let writer = WriterSetup::of(&buffer, client, settings);
    Ok(Shared::new(buffer, writer))
}

/// Writing.
impl Producer {
    /// Writes a record, and waits until all in-sync replicas have it. Concurrent calls share their requests.
    /// Dropping the future does not cancel a record that is already enqueued.
    ///
    /// # Errors
    /// Fails like [`enqueue`](Self::enqueue), and promptly if the topic rejects the record, the topic is
    /// missing or an ACL is. Other problems are retried for `delivery.timeout.ms`.
    /// [`OutputError::may_be_stored`] says whether sending the record again can duplicate it.
    pub async fn send(&self, mut record: Outgoing<'_>) -> Result<Written, OutputError> {
        let delivery = self.admit(&mut record, Awaited::AtOnce).await?;
        drop(record);
        delivery.await
    }

    /// Copies a record into the buffer, and waits only while `buffer.memory` is full. In a handler, use
    /// [`Output::emit`](crate::Output::emit) or await [`send`](Self::send) instead: no commit waits for an
    /// enqueued record, so a crash can lose it.
    ///
    /// Records are admitted in the order in which their futures are first polled, and reach each partition in
    /// that order. A record that fails does not stop later ones. If the future is dropped, the record is not
    /// enqueued.
    ///
    /// # Errors
    /// Fails if the record is invalid or exceeds `max.request.size`, if it has found no room within
    /// `max.block.ms`, or if the producer is closed. The record is then not stored.
    #[inline]
    pub async fn enqueue(&self, mut record: Outgoing<'_>) -> Result<Delivery, OutputError> {
        self.admit(&mut record, Awaited::WhenPolled).await
    }

    /// Like [`enqueue`](Self::enqueue), but never waits, so that synchronous code can call it from any
    /// thread. In a handler, use [`Output::emit`](crate::Output::emit) instead: no commit waits for an
    /// enqueued record, so a crash can lose it.
    ///
    /// # Errors
    /// Fails with [`OutputProblem::BufferFull`] if `buffer.memory` is full now, or if other records wait for
    /// room. Otherwise fails like `enqueue`. The record is then not stored.
    #[inline]
    pub fn try_enqueue(&self, mut record: Outgoing<'_>) -> Result<Delivery, OutputError> {
        let span = self.prepare_record(&mut record)?;

        let admitted = match self.running.admission.try_enqueue(&record, &span, Awaited::WhenPolled) {
            Some(admitted) => admitted,
            None => Err(OutputProblem::buffer_full(Duration::ZERO)),
        };

        #[cfg(feature = "testkit")]
        self.report(&record, &admitted, Awaited::WhenPolled);
        admitted.map_err(|problem| OutputError::in_span(record.topic(), problem, &span))
    }

    #[inline]
    async fn admit(&self, record: &mut Outgoing<'_>, awaited: Awaited) -> Result<Delivery, OutputError> {
        let span = self.prepare_record(record)?;

        let admitted = self.running.admission.enqueue(record, &span, awaited).await;

        #[cfg(feature = "testkit")]
        self.report(record, &admitted, awaited);
        admitted.map_err(|problem| OutputError::in_span(record.topic(), problem, &span))
    }

    /// Tells a simulation of a record, if the buffer has admitted it.
    #[cfg(feature = "testkit")]
    #[inline]
    fn report(&self, record: &Outgoing<'_>, admitted: &Result<Delivery, OutputProblem>, awaited: Awaited) {
        if let Ok(delivery) = admitted {
            let is_awaited = awaited == Awaited::AtOnce;
            observing::Enqueued { topic: record.topic(), is_awaited, producer: &self.running, delivery }
                .report();
        }
    }

    /// Adds the trace headers, checks the record, and returns its span.
    #[inline]
    fn prepare_record(&self, record: &mut Outgoing<'_>) -> Result<SendSpan, OutputError> {
        let max_bytes = LARGEST_RECORD.min(self.running.config.client().output_record_max_bytes as usize);
        let span = trace_context::begin(record, max_bytes);

        record.check(max_bytes).map_err(|problem| OutputError::in_span(record.topic(), problem, &span))?;
        Ok(span)
    }

    /// Waits until every record that any clone has enqueued so far is stored or has failed.
    ///
    /// # Errors
    /// Counts the failed records whose [`Delivery`] was dropped, since this clone was made or last flushed.
    /// Tasks that flush independently therefore each need their own clone.
    pub async fn flush(&self) -> Result<(), Undelivered> {
        let earlier = lock(&self.reported_failures).clone();
        self.running.shared.flushed().await;

        let failed = self.running.shared.buffer.unobserved();
        lock(&self.reported_failures).clone_from(&failed);

        // A clone does not return the failures that preceded it. If no other flush has returned those either,
        // the shared count must stay, so that `close` still returns them.
        let mut reported_by_any = lock(&self.running.reported_failures);
        if reported_by_any.covers(&earlier) {
            reported_by_any.clone_from(&failed);
        }

        failed.since(&earlier).into_result()
    }

    /// Refuses further records from all clones, waits up to `within` for the enqueued ones, and fails those
    /// that remain. The producer closes even if the future is dropped after its first poll.
    ///
    /// # Errors
    /// Counts the records that fail meanwhile, and earlier failures that no [`Delivery`], flush or close has
    /// returned. That includes a failure whose `Delivery` the program still holds, and has not awaited.
    pub async fn close(&self, within: Duration) -> Result<(), Undelivered> {
        let Running { shared, reported_failures, closed_with, .. } = &*self.running;
        let earlier_close = lock(closed_with).clone();
        let already_returned = match earlier_close {
            Some(failures) => failures,
            None => shared.buffer.observed_failures().and(&lock(reported_failures)),
        };

        self.running.close(within);
        shared.ended().await;

        let failures = shared.buffer.failures();
        *lock(closed_with) = Some(failures.clone());
        failures.since(&already_returned).into_result()
    }

    /// Returns the producer's state and counters.
    pub fn status(&self) -> ProducerStatus {
        let Shared { buffer, writer, restarts, contact, .. } = &*self.running.shared;
        let output = lock(&writer.state).describe();
        let contact = if output.records > 0 { Contact::Made } else { contact.borrow().clone() };
        let Undelivered { not_stored, in_doubt, .. } = buffer.failures();

        ProducerStatus {
            client_id: self.running.config.client().client_id.clone(),
            output,
            not_stored,
            in_doubt,
            buffered_bytes: buffer.bytes() as u64,
            restarts: restarts.load(Relaxed),
            has_connected: contact == Contact::Made,
            is_closed: buffer.is_closed(),
            problem: match contact {
                Contact::Refused(why) => Some(why),
                Contact::Unreached(_) | Contact::Made => buffer.problem(),
            },
        }
    }

    /// Returns the producer's health for probes: suspended until it has connected, failing while its status
    /// has a [problem](ProducerStatus::problem), and ended once it is closed.
    pub fn health(&self) -> Health {
        let ProducerStatus { has_connected, is_closed, problem, .. } = self.status();
        health::of_producer(has_connected, is_closed, problem.as_deref())
    }
}

impl Clone for Producer {
    fn clone(&self) -> Self {
        let earlier_failures = self.running.shared.buffer.unobserved();
        Self { running: Arc::clone(&self.running), reported_failures: Mutex::new(earlier_failures) }
    }
}

impl fmt::Debug for Producer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Producer")
            .field("client_id", &self.running.config.client().client_id)
            .finish_non_exhaustive()
    }
}

impl Running {
    fn close(&self, within: Duration) {
        self.shared.buffer.close(OutputProblem::Closed);
        self.supervisor.do_send(Close(within));
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.close(self.config.client().shutdown_timeout);

        if let Some(exit) = &self.exit {
            exit.flush();
        }
    }
}
