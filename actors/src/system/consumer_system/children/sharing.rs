//! Starts and restarts the children of a member of a share group.

use std::sync::Arc;

use actix::prelude::*;

use crate::actors::share::{ShareSession, ShareStream};
use crate::base::mailbox::Address;
use crate::system::consumer_system::ConsumerSystem;
use crate::system::consumer_system::parts::names::STREAM;
use crate::system::consumer_system::sharing::Sharing;

impl ConsumerSystem {
    /// Starts those sessions and streams of a share group whose names are `wanted`.
    pub(super) fn start_sharing(
        &mut self,
        sharing: &Sharing,
        wanted: impl Fn(&str) -> bool,
        ctx: &mut Context<Self>,
    ) {
        for stream in sharing.streams() {
            let child = format!("{STREAM}{}", stream.name);
            if !wanted(&child) {
                continue;
            }

            if !self.leaves_with_arbiter(&stream.name, ctx) {
                let actor = ShareStream::new(Arc::clone(stream), self.guard(&child, ctx));
                let arbiter = self.parts.stream_arbiters.get(&stream.name).unwrap_or(&self.parts.control);
                let meter = self.parts.meter.child(&child);
                stream.actor.put(Address::start(arbiter, meter, |_| actor));
            }
        }

        for share in sharing.shares.iter().filter(|share| wanted(&share.session_name())) {
            let actor = ShareSession::new(Arc::clone(&share.member), self.guard(&share.session_name(), ctx));
            let meter = share.member.parts.session_meter.clone();
            share.session.put(Address::start(&self.parts.control, meter, |_| actor));
        }
    }
}
