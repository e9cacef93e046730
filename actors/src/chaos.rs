//! Fault injection for tests (feature `chaos`): makes an actor panic, or stops a whole member abruptly.

use actix::prelude::*;

use crate::actors::broker_fetcher::BrokerFetcher;
use crate::actors::coordinator::RebalanceCoordinator;
use crate::actors::fetcher_manager::FetcherManager;
use crate::actors::group_session::GroupSession;
use crate::actors::offset_committer::OffsetCommitter;
use crate::actors::stream_queue::StreamQueue;
use crate::actors::zk_session::ZkSession;
use crate::services::topic_metadata::TopicMetadata;
use crate::services::writer::Writer;
use crate::system::consumer_system::kind::MemberKind;
use crate::system::consumer_system::parts::names::{
    COMMITTER, COORDINATOR, DIRECT_WRITER, FETCHERS, GROUP_READER, GROUP_SESSION, LETTERS, METADATA, SESSION,
    STREAM, SYSTEM, WRITER,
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
        let writing = &self.parts.writing;

        match (child, &*self.kind) {
            (SYSTEM, _) => panic!("the consumer system was told to panic"),
            (WRITER | LETTERS, _) => writing.setup.slot.do_send(Crash),
            (DIRECT_WRITER, _) => {
                if let Some(writer) = &writing.direct {
                    writer.slot.do_send(Crash);
                }
            }
            (GROUP_READER, _) => self.parts.group_reader.do_send(Crash),
            (SESSION, MemberKind::Claiming(claiming)) => claiming.session.do_send(Crash),
            (GROUP_SESSION, MemberKind::Claiming(claiming)) => claiming.group_session.do_send(Crash),
            (METADATA, MemberKind::Claiming(claiming)) => claiming.metadata.do_send(Crash),
            (COORDINATOR, MemberKind::Claiming(claiming)) => claiming.coordinator.do_send(Crash),
            (FETCHERS, MemberKind::Claiming(claiming)) => claiming.fetchers.do_send(Crash),
            (ALL_FETCHERS, MemberKind::Claiming(claiming)) => claiming.fetchers.do_send(CrashFetchers),
            (COMMITTER, MemberKind::Claiming(claiming)) => claiming.committer.do_send(Crash),
            (_, MemberKind::Claiming(claiming)) => {
                for stream in claiming.streams.all() {
                    if child.strip_prefix(STREAM) == Some(&stream.name) {
                        stream.queue.do_send(Crash);
                    }
                }
            }
            #[cfg(feature = "share")]
            (_, MemberKind::Sharing(sharing)) => share_groups::crash(sharing, child),
        }
    }

    /// Ends all children without cleanup. Fetchers end with their manager, and handlers with their streams.
    fn vanish(&self) {
        let parts = &self.parts;

        for partition in &parts.registry.all() {
            partition.gate.close();
        }

        match &*self.kind {
            MemberKind::Claiming(claiming) => {
                claiming.session.do_send(Vanish);
                claiming.group_session.do_send(Vanish);
                claiming.metadata.do_send(Vanish);
                claiming.coordinator.do_send(Vanish);
                claiming.fetchers.do_send(Vanish);
                claiming.committer.do_send(Vanish);
            }
            #[cfg(feature = "share")]
            MemberKind::Sharing(sharing) => sharing.end(),
        }

        parts.writing.setup.slot.do_send(Vanish);
        if let Some(writer) = &parts.writing.direct {
            writer.slot.do_send(Vanish);
        }
        parts.group_reader.do_send(Vanish);

        for stream in parts.streams.all() {
            stream.queue.do_send(Vanish);
            stream.queue.clear();
        }
    }
}

#[cfg(feature = "share")]
mod share_groups {
    use super::{ALL_FETCHERS, Crash, Handler, STREAM, Vanish};
    use crate::actors::share::{ShareFetcher, ShareSession, ShareStream};
    use crate::system::consumer_system::sharing::Sharing;
    use actix::ActorContext as _;

    crashes!(ShareSession, ShareFetcher, ShareStream);

    pub(super) fn crash(sharing: &Sharing, child: &str) {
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
}
