//! In the API reference, each risky call names its safer sibling in its first lines, which a tooltip shows.

use super::read;

/// The sibling must be named within this many lines, and in the first paragraph.
const FIRST_LINES: usize = 3;

struct RiskyCall {
    file: &'static str,
    function: &'static str,
    sibling: &'static str,
}

impl RiskyCall {
    const fn new(file: &'static str, function: &'static str, sibling: &'static str) -> Self {
        Self { file, function, sibling }
    }

    /// The first lines of the doc comment of the file's first public function of that name.
    fn first_lines(&self) -> String {
        let source = read(self.file);
        let lines = Vec::from_iter(source.lines().map(str::trim));
        let signature = lines.iter().position(|line| self.is_declared_by(line)).expect(self.function);

        let is_above_function = |line: &&&str| line.starts_with("///") || line.starts_with("#[");
        let length = lines[..signature].iter().rev().take_while(is_above_function).count();
        let comment = &lines[signature - length..signature];

        let first_paragraph = comment.iter().map_while(|line| line.strip_prefix("/// "));
        Vec::from_iter(first_paragraph.take(FIRST_LINES)).join(" ")
    }

    fn is_declared_by(&self, line: &str) -> bool {
        let Some((qualifiers, rest)) = line.split_once("fn ") else { return false };

        qualifiers.starts_with("pub ") && rest.split(['(', '<']).next() == Some(self.function)
    }
}

const ACKS: &str = "actors/src/actors/stream_queue/delivery/pull/acknowledging.rs";
const CLOSURES: &str = "actors/src/system/consumer_system/start/rebalance_closures.rs";
const FAILURE_POLICY: &str = "proto/src/group/failure.rs";
const FLUSHING: &str = "actors/src/system/consumer_system/control/flushing.rs";
const HANDLE: &str = "actors/src/system/consumer_system/control/handle.rs";
const IN_FLIGHT: &str = "proto/src/group/in_flight/mod.rs";
const OFFSETS: &str = "actors/src/system/consumer_system/control/offsets.rs";
const PRODUCER: &str = "actors/src/system/producer/mod.rs";
const SEEKING: &str = "actors/src/system/consumer_system/control/seeking.rs";
const SUBSCRIPTION: &str = "actors/src/system/subscription/mod.rs";

const RISKY_CALLS: &[RiskyCall] = &[
    RiskyCall::new(ACKS, "ack_with_earlier", "ack"),
    RiskyCall::new(CLOSURES, "on_revoked", "flush_and_commit"),
    RiskyCall::new(FAILURE_POLICY, "retry", ".transient()"),
    RiskyCall::new(FAILURE_POLICY, "retry_topics", ".transient()"),
    RiskyCall::new(FLUSHING, "flush_and_commit", "for_buffer"),
    RiskyCall::new(HANDLE, "commit", "Offsets::flush_and_commit"),
    RiskyCall::new(IN_FLIGHT, "window", "by_key"),
    RiskyCall::new(OFFSETS, "commit", "flush_and_commit"),
    RiskyCall::new(OFFSETS, "commit_offsets", "commit"),
    RiskyCall::new(PRODUCER, "enqueue", "Output::emit"),
    RiskyCall::new(PRODUCER, "try_enqueue", "Output::emit"),
    RiskyCall::new(SEEKING, "seek", "KafkaStream::seek"),
    RiskyCall::new(SEEKING, "seek_exactly", "KafkaStream::seek"),
    RiskyCall::new(SUBSCRIPTION, "handle_batches", "handle_gathered"),
    RiskyCall::new(SUBSCRIPTION, "handle_batches_async", "handle_gathered_async"),
    RiskyCall::new(SUBSCRIPTION, "pull", "pull_with_acks"),
    RiskyCall::new(SUBSCRIPTION, "send_to", "attach_to"),
    RiskyCall::new(SUBSCRIPTION, "timeout", "FailurePolicy::transient_timeouts"),
];

#[test]
fn each_risky_call_names_its_safer_sibling_in_its_first_lines() {
    let mut omissions = Vec::new();

    for call in RISKY_CALLS {
        let RiskyCall { file, function, sibling } = call;
        if !call.first_lines().contains(&format!("`{sibling}`")) {
            omissions.push(format!("{file}: {function} does not name {sibling}"));
        }
    }

    assert!(omissions.is_empty(), "{omissions:#?}");
}
