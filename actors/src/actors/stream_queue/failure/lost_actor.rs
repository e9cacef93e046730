//! The messages and the halt of a stream that has lost the application's actor, which it cannot recreate.

use std::sync::Arc;

use actix::prelude::*;
use kafka_troupe_proto::health::ACTOR_ENDED;

use crate::actors::stream_queue::errors::panicking::Ending;
use crate::data::registry::{Halt, HaltCause, HaltReason, OwnedPartition};

/// A record of this claim could not be delivered, because the application's actor has ended.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct ActorEnded(pub(crate) Arc<OwnedPartition>);

/// The application has given the stream's subscription a new actor.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct ActorReplaced;

/// The *stand-in* has ended, because the application has supplied a new actor. A stand-in is the driver that
/// answers in place of an actor that has ended.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct StandInRelieved;

/// Why a stream is stopped whose actor has ended like this.
pub(crate) fn why_stopped(ending: &Ending) -> String {
    match ending.describe_panic() {
        Some(panic) => format!("{ACTOR_ENDED}; {panic}"),
        None => ACTOR_ENDED.to_owned(),
    }
}

/// Halts a partition until its stream has a new actor. One that the failure policy has stopped keeps its own
/// reason.
pub(crate) fn halt_for_ended_actor(claim: &OwnedPartition, why: &str) {
    if !claim.gate.is_halted_as(HaltReason::Failed) {
        claim.gate.halt(HaltReason::Failed, Halt { cause: HaltCause::ActorEnded, ..Halt::now(why) });
    }
}
