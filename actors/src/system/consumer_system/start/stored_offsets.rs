//! What a member needs whose handlers store their own offsets: each partition's records must finish in order,
//! and no stored offset may pass output that a crash can lose.

use kafka_troupe_proto::config::{ConsumerConfig, Coordination};

use crate::actors::stream_queue::{Handling, Mode};
use crate::data::start_offset::Declaration;
use crate::system::subscription::subscribed::Subscribed;

const RISK: &str = "so a stored offset could pass an unfinished record";
const IF_NOT_STORED: &str = "if the start offsets are not stored ones, call only_rewinds() on the builder";

/// The settings of a member that decide whether it may store offsets.
pub(super) struct StoringMember<'a> {
    pub(super) subscriptions: &'a [Subscribed],
    pub(super) config: &'a ConsumerConfig,
    pub(super) commits_by_count: bool,
    /// The application has called `Builder::output`.
    pub(super) has_output: bool,
}

impl StoringMember<'_> {
    /// Checks what the application has declared.
    pub(super) fn check_declared(&self, declaration: Declaration) -> Result<(), String> {
        let (call, outcome) = match declaration {
            Declaration::None | Declaration::OnlyRewinds => return Ok(()),
            Declaration::StoresOffsets => ("stores_offsets", self.check_order().and(self.check_no_output())),
            Declaration::OnlySends => ("only_sends", self.check_order()),
            Declaration::EmitsForRepeats => {
                ("emits_for_repeats", self.check_order().and(self.check_repeats()))
            }
        };

        outcome.map_err(|why| format!("{call}: {why}"))
    }

    /// Checks a member that has declared nothing, but gets start offsets from `source`.
    pub(super) fn check_undeclared(&self, source: &str) -> Result<(), String> {
        let outcome = self.check_order().and(self.check_no_output());
        outcome.map_err(|why| format!("an offset from {source} counts as stored: {why}; {IF_NOT_STORED}"))
    }

    /// Refuses each setting that lets a record overtake another.
    fn check_order(&self) -> Result<(), String> {
        if self.config.coordination == Coordination::Share {
            return Err(format!(
                "a share group keeps no order, {RISK}; use Record::id as a unique key instead"
            ));
        }

        for Subscribed { topics, handler, .. } in self.subscriptions {
            if let Some(setting) = handler.as_ref().and_then(|handler| reordering_in(handler.handling())) {
                return Err(format!(
                    "{topics} has {setting}, {RISK}; change that, or use Record::id as a unique key instead"
                ));
            }
        }
        Ok(())
    }

    /// Refuses output about which nothing is declared. A partition's actor needs no declaration, because its
    /// flush waits for its output.
    fn check_no_output(&self) -> Result<(), String> {
        const LOSS: &str =
            "the member has an Output, and a stored offset could pass output that a crash loses";
        const SEND: &str =
            "await Output::send before the offset is stored, and call only_sends() on the builder";

        if !self.has_output || with_partition_actors(self.subscriptions).is_some() {
            return Ok(());
        }
        if self.check_repeats().is_err() {
            return Err(format!("{LOSS}; {SEND}"));
        }

        Err(format!(
            "{LOSS}; emit again for each record that is stored already, and call emits_for_repeats() on the \
             builder; or {SEND}"
        ))
    }

    /// Refuses `emits_for_repeats` where no committed offset shows which output is stored, or where it has no
    /// effect.
    fn check_repeats(&self) -> Result<(), String> {
        const NEED: &str = "only a committed offset shows which output is stored";
        let config = self.config;

        if !config.has_group() {
            return Err(format!(
                "{NEED}; join a group, or await Output::send before the offset is stored and call only_sends"
            ));
        }
        if !config.auto_commit_enable && !config.exactly_once && !self.commits_by_count {
            return Err(format!("{NEED}; remove enable.auto.commit=false, or call commit_after"));
        }

        if let Some(Subscribed { topics, .. }) = with_partition_actors(self.subscriptions) {
            return Err(format!(
                "{topics} has an actor for each partition; call stores_offsets instead, store the offset in \
                 Flush, and restore it with start_at"
            ));
        }
        Ok(())
    }
}

/// The first subscription that has an actor for each partition.
pub(super) fn with_partition_actors(subscriptions: &[Subscribed]) -> Option<&Subscribed> {
    subscriptions.iter().find(|subscribed| {
        subscribed.handler.as_ref().is_some_and(|handler| handler.handling().mode.is_per_partition())
    })
}

/// The setting that lets a partition's records finish out of order, if there is one.
fn reordering_in(handling: &Handling) -> Option<&'static str> {
    match handling.mode {
        _ if !handling.on_failure.stages().is_empty() => Some("retry topics"),
        Mode::Concurrent(_) => Some("InFlight::by_key or window instead of by_partition"),
        Mode::Gathered(gather) if gather.allows_reordering() => Some("Gather::allow_reordering"),
        _ => None,
    }
}
