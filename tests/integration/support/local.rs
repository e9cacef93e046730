//! Members that run in the test's process.

use futures_util::StreamExt;
use kafka_troupe::pull::KafkaStream;
use kafka_troupe::{
    Builder, ConsumerConfig, ConsumerHandle, ConsumerSystem, HandlerResult, ShutdownOutcome, Subscription,
    TimestampType, TopicFilter,
};
use kafka_troupe_actors::chaos::CrashChild;

use super::*;

pub struct Local(pub ConsumerHandle);

impl std::ops::Deref for Local {
    type Target = ConsumerHandle;

    fn deref(&self) -> &ConsumerHandle {
        &self.0
    }
}

impl Local {
    pub fn status(&self) -> StatusSnapshot {
        self.0.status().wait().unwrap().snapshot
    }

    #[track_caller]
    pub fn wait_for(&self, what: &str, holds: impl Fn(&StatusSnapshot) -> bool) -> StatusSnapshot {
        until_value(what, || self.status(), holds)
    }

    #[track_caller]
    pub fn wait_for_phase(&self, phase: &str) -> StatusSnapshot {
        self.wait_for(phase, |status| status.phase == phase)
    }

    /// Commits, and returns the number of offsets written.
    pub fn commit_all(&self) -> Result<usize, String> {
        self.commit().wait().unwrap().all().map_err(|error| error.to_string())
    }

    /// Makes an actor panic.
    pub fn crash(&self, actor: &str) {
        self.address().send(CrashChild(actor.to_owned())).wait().unwrap();
    }
}

impl Leave for Local {
    type Report = ShutdownOutcome;

    fn leave(self) -> ShutdownOutcome {
        self.shutdown().wait()
    }
}

pub trait Start {
    fn started(self) -> Local;
}

impl Start for Builder {
    #[track_caller]
    fn started(self) -> Local {
        Local(self.start().wait().unwrap())
    }
}

impl Group<'_> {
    /// A member with [`Self::properties`] and no subscription.
    pub fn builder(&self, member: &str, more: &[&str]) -> Builder {
        let properties = self.properties(member, more);
        let config =
            properties.iter().fold(ConsumerConfig::builder(), |it, (key, value)| it.property(key, value));
        ConsumerSystem::builder(config.build().unwrap())
    }

    /// Starts a member that records the topic's deliveries.
    pub fn start(&self, member: &str, streams: u32, more: &[&str]) -> Local {
        self.builder(member, more)
            .subscription(Subscription::topic(&*self.topic).streams(streams).handle(self.recorder(member)))
            .started()
    }

    /// Starts a member that records the deliveries of all topics on a white list.
    pub fn start_matching(&self, filter: &str, member: &str, streams: u32, more: &[&str]) -> Local {
        self.builder(member, more)
            .subscription(
                Subscription::matching(white_list(filter)).streams(streams).handle(self.recorder(member)),
            )
            .started()
    }

    /// Starts a member with one pull stream, whose deliveries are not recorded.
    pub fn pull(&self, member: &str, more: &[&str]) -> (Local, KafkaStream) {
        let member =
            self.builder(member, more).subscription(Subscription::topic(&*self.topic).pull()).started();
        let stream = member.streams(&self.topic).remove(0);
        (member, stream)
    }

    /// A factory of handlers that record each delivery.
    pub fn recorder(&self, member: &str) -> Factory {
        self.handler(member, |_| Ok(()))
    }

    /// A factory of handlers that record each delivery and then block their thread.
    pub fn slow_handler(&self, member: &str, millis: u64) -> Factory {
        self.handler(member, move |_| {
            std::thread::sleep(Duration::from_millis(millis));
            Ok(())
        })
    }

    /// A factory of handlers that record each delivery and then call `act`.
    pub fn handler(&self, member: &str, act: impl Act) -> Factory {
        let (journal, member) = (Arc::clone(&self.journal), member.to_owned());
        let act: Arc<dyn Act> = Arc::new(move |record: &Record| {
            journal.lock().unwrap().add(record.topic(), &member, as_java(record), Some(now_ms()));
            act(record)
        });
        Box::new(move || Recorder(Arc::clone(&act)))
    }
}

pub trait Act: Fn(&Record) -> HandlerResult + Send + Sync + 'static {}
impl<F: Fn(&Record) -> HandlerResult + Send + Sync + 'static> Act for F {}

type Factory = Box<dyn Fn() -> Recorder + Send + Sync>;

pub struct Recorder(pub Arc<dyn Act>);

impl actix::Actor for Recorder {
    type Context = actix::Context<Self>;
}

impl actix::Handler<Record> for Recorder {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Self::Context) -> HandlerResult {
        self.0(&record)
    }
}

/// An action that blocks its thread at one record, until the returned sender is dropped.
pub fn blocks_at(partition: i32, offset: i64) -> (impl Act, mpsc::Sender<()>) {
    let (blocker, blocked) = mpsc::channel();
    let blocked = Mutex::new(blocked);
    let act = move |record: &Record| {
        if (record.partition(), record.offset()) == (partition, offset) {
            let _ = blocked.lock().unwrap().recv();
        }
        Ok(())
    };
    (act, blocker)
}

#[track_caller]
pub fn next(stream: &mut KafkaStream) -> Record {
    stream.next().wait().expect("the stream ended").unwrap()
}

pub fn white_list(filter: &str) -> TopicFilter {
    TopicFilter::white_list(filter).unwrap()
}

/// The record as the Java consumer would report it.
fn as_java(record: &Record) -> JavaRecord {
    let timestamp_type = match record.timestamp_type() {
        TimestampType::None => "NoTimestampType",
        TimestampType::Create => "CreateTime",
        TimestampType::LogAppend => "LogAppendTime",
        other => panic!("{other:?}"),
    };
    assert_ne!(record.timestamp(), Some(-1), "a missing timestamp is None");
    JavaRecord {
        partition: record.partition(),
        offset: record.offset(),
        timestamp: Some(record.timestamp().unwrap_or(-1)),
        timestamp_type: timestamp_type.to_owned(),
        key: record.key().map(<[u8]>::to_vec),
        value: record.value().map(<[u8]>::to_vec),
        headers: record.headers().map(|it| (it.name().into_owned(), it.value.map(<[u8]>::to_vec))).collect(),
    }
}
