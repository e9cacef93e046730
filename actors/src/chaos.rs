//! Fault injection for tests (feature `chaos`): makes an actor panic, or stops a whole member abruptly.

use actix::prelude::*;

use crate::actors::broker_fetcher::BrokerFetcher;
use crate::actors::coordinator::RebalanceCoordinator;
use crate::actors::fetcher_manager::FetcherManager;
use crate::actors::group_session::GroupSession;
use crate::actors::offset_committer::OffsetCommitter;
#[cfg(feature = "share")]
use crate::actors::share::{ShareFetcher, ShareSession, ShareStream};
use crate::actors::stream_queue::StreamQueue;
use crate::actors::zk_session::ZkSession;
use crate::services::topic_metadata::TopicMetadata;
use crate::services::writer::Writer;
use crate::system::consumer_system::children::{
    COMMITTER, COORDINATOR, DIRECT_WRITER, FETCHERS, GROUP_READER, GROUP_SESSION, LETTERS, METADATA, SESSION,
    STREAM, WRITER,
};
use crate::system::consumer_system::{ConsumerHandle, ConsumerSystem, ShutdownOutcome};
use crate::system::group_view::GroupReader;

/// The name with which [`CrashChild`] selects all fetchers.
const ALL_FETCHERS: &str = "broker-fetchers";

/// Makes every member of this process deliver records even when its lease has ended, so that two members can
/// read a partition. This exists to show that a checker detects them, and cannot be undone.
pub fn disable_leases() {
    crate::data::lease::LEASES_DISABLED.store(true, std::sync::atomic::Ordering::SeqCst);
}

/// Makes every transactional member of this process prove its membership with frequent plain commits, which
/// can discard a transaction's offsets. This exists to show that a checker detects the repeated output, and
/// cannot be undone.
pub fn send_plain_commits() {
    crate::actors::offset_committer::PLAIN_PROOFS.store(true, std::sync::atomic::Ordering::SeqCst);
}

/// Makes the writer of a producer panic.
pub fn crash_writer(producer: &crate::system::producer::Producer) {
    producer.writer().slot.do_send(Crash);
}

/// Kills the simulated process of a member at once, and returns it. Returns `None` if the member has no such
/// process.
#[cfg(feature = "testkit")]
pub fn kill_process(member: &ConsumerHandle) -> Option<crate::base::process::MemoryProcess> {
    let process = member.ports.process.clone()?;

    // A loop outside the process may still hold a chunk of a pulled stream.
    for claim in member.registry.all() {
        claim.gate.close();
    }

    process.kill();
    Some(process)
}

/// Waits until a member has ended, without asking it to.
pub async fn end_of(member: &ConsumerHandle) -> ShutdownOutcome {
    member.life.over().await
}

/// Makes the receiving actor panic.
#[derive(Message, Clone, Copy, Debug)]
#[rtype(result = "()")]
pub struct Crash;

/// Makes a child actor panic. The child is identified by its name in the metrics, such as `offset-committer`.
#[derive(Message, Clone, Debug)]
#[rtype(result = "()")]
pub struct CrashChild(pub String);

/// Terminates the receiving actor without cleanup. A `ConsumerSystem` terminates all its actors, as if the
/// process had been killed.
#[derive(Message, Clone, Copy, Debug)]
#[rtype(result = "()")]
pub struct Vanish;

macro_rules! crashes {
    ($($actor:ty),+) => { $(
        impl Handler<Crash> for $actor {
            type Result = ();

            fn handle(&mut self, _: Crash, _: &mut Self::Context) {
                panic!("{} was told to panic", stringify!($actor));
            }
        }

        impl Handler<Vanish> for $actor {
            type Result = ();

            fn handle(&mut self, _: Vanish, ctx: &mut Self::Context) {
                ctx.terminate();
            }
        }
    )+ };
}

crashes!(
    ZkSession,
    GroupSession,
    TopicMetadata,
    RebalanceCoordinator,
    FetcherManager,
    BrokerFetcher,
    OffsetCommitter,
    Writer,
    GroupReader,
    StreamQueue
);

#[cfg(feature = "share")]
crashes!(ShareSession, ShareFetcher, ShareStream);

#[doc(hidden)]
impl Handler<CrashChild> for ConsumerSystem {
    type Result = ();

    fn handle(&mut self, CrashChild(child): CrashChild, _: &mut Self::Context) {
        self.crash(&child);
    }
}

#[doc(hidden)]
impl Handler<Vanish> for ConsumerSystem {
    type Result = ();

    fn handle(&mut self, _: Vanish, ctx: &mut Self::Context) {
        self.vanish();
        ctx.terminate();
    }
}

/// Makes all fetchers panic.
#[derive(Message, Clone, Copy, Debug)]
#[rtype(result = "()")]
pub(crate) struct CrashFetchers;

impl Handler<CrashFetchers> for FetcherManager {
    type Result = ();

    fn handle(&mut self, _: CrashFetchers, _: &mut Self::Context) {
        self.send_to_fetchers(Crash);
    }
}

impl ConsumerSystem {
    /// Makes the actors with the name `child` panic. An unknown name has no effect.
    fn crash(&self, child: &str) {
        #[cfg(feature = "share")]
        self.crash_in_share_groups(child);

        match child {
            SESSION => self.parts.session.do_send(Crash),
            GROUP_SESSION => self.parts.group_session.do_send(Crash),
            METADATA => self.parts.metadata.do_send(Crash),
            COORDINATOR => self.parts.coordinator.do_send(Crash),
            FETCHERS => self.parts.fetchers.do_send(Crash),
            COMMITTER => self.parts.committer.do_send(Crash),
            WRITER | LETTERS => self.parts.writer.do_send(Crash),
            DIRECT_WRITER => {
                if let Some(writer) = self.parts.direct_writer() {
                    writer.do_send(Crash);
                }
            }
            GROUP_READER => self.parts.group_reader.do_send(Crash),
            "consumer-system" => panic!("the consumer system was told to panic"),
            ALL_FETCHERS => self.parts.fetchers.do_send(CrashFetchers),
            _ => {
                for stream in self.parts.streams.all() {
                    if child.strip_prefix(STREAM) == Some(&stream.name) {
                        stream.queue.do_send(Crash);
                    }
                }
            }
        }
    }

    #[cfg(feature = "share")]
    fn crash_in_share_groups(&self, child: &str) {
        let Some(sharing) = &self.parts.sharing else { return };

        for share in &sharing.shares {
            if child == share.session_name() {
                share.session.do_send(Crash);
            }

            for stream in &share.streams {
                if child.strip_prefix(STREAM) == Some(&stream.name) {
                    stream.actor.do_send(Crash);
                }
            }

            for (broker, fetcher) in &share.member.state().fetchers {
                let is_named = child == ALL_FETCHERS || child == share.member.fetcher_name(*broker);
                if is_named && let Some(actor) = &fetcher.actor {
                    actor.do_send(Crash);
                }
            }
        }
    }

    /// Ends all children without cleanup. Fetchers end with their manager, and handlers with their streams.
    fn vanish(&self) {
        let parts = &self.parts;

        for partition in &parts.registry.all() {
            partition.gate.close();
        }
        #[cfg(feature = "share")]
        if let Some(sharing) = &parts.sharing {
            sharing.end();
        }

        parts.session.do_send(Vanish);
        parts.group_session.do_send(Vanish);
        parts.metadata.do_send(Vanish);
        parts.coordinator.do_send(Vanish);
        parts.fetchers.do_send(Vanish);
        parts.committer.do_send(Vanish);
        parts.writer.do_send(Vanish);
        if let Some(writer) = parts.direct_writer() {
            writer.do_send(Vanish);
        }
        parts.group_reader.do_send(Vanish);

        for stream in parts.streams.all() {
            stream.queue.do_send(Vanish);
            stream.queue.clear();
        }
    }
}
