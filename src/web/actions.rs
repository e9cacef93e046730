//! The routes below `actions`, through which an operator clears a record that holds up its partition.

use std::fmt::Write as _;
use std::time::Duration;

use http::StatusCode;
use kafka_troupe_actors::consumer_system::actions::{Action, ActionError, BlockingRecord};
use serde::Deserialize;
use serde_json::{Value, json};

use super::Dashboard;
use super::response::{Response, error, json};
use super::routes::Request;
use crate::{ConsumerHandle, TopicPartition};

/// The most bytes of a key and of a value that a preview shows.
const PREVIEW: (usize, usize) = (256, 2048);
/// The most bytes of an error, which may quote the whole record.
const ERROR: usize = 4096;
/// How long the group may take to name another owner.
const OWNER_LOOKUP: Duration = Duration::from_secs(5);

/// What a request below `actions` asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    /// Only checks the token.
    Check,
    Preview,
    Retry,
    Skip,
    DeadLetter,
    DiscardOutput,
    Pause,
    Resume,
}

pub(super) const OPERATIONS: [(&str, Operation); 8] = [
    ("check", Operation::Check),
    ("record", Operation::Preview),
    ("retry", Operation::Retry),
    ("skip", Operation::Skip),
    ("dead-letter", Operation::DeadLetter),
    ("discard-output", Operation::DiscardOutput),
    ("pause", Operation::Pause),
    ("resume", Operation::Resume),
];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Query {
    /// Needed if several systems of the dashboard own the partition.
    group: Option<String>,
    cluster: Option<String>,
    /// The consumer id. Needed if several members of a share group read the partition in this process.
    member: Option<String>,
    topic: String,
    partition: i32,
    offset: Option<i64>,
    /// The offset after an unreadable batch.
    next: Option<i64>,
}

/// The status and the text of an error response.
type Refusal = (StatusCode, String);

impl Operation {
    /// Whether the operation changes anything, and so needs a POST request.
    pub(super) fn is_action(self) -> bool {
        !matches!(self, Self::Check | Self::Preview)
    }

    pub(super) async fn respond(self, dashboard: &Dashboard, request: &Request) -> Response {
        if let Some(refusal) = dashboard.access.refusal_of_action(request) {
            return refusal;
        }
        match self.perform(dashboard, request.uri().query().unwrap_or_default()).await {
            Ok(body) => json(StatusCode::OK, &body),
            Err((status, why)) => error(status, &why),
        }
    }

    async fn perform(self, dashboard: &Dashboard, query: &str) -> Result<Value, Refusal> {
        if self == Self::Check {
            return Ok(json!({}));
        }
        let invalid =
            |why: &dyn std::fmt::Display| (StatusCode::BAD_REQUEST, format!("invalid query: {why}"));
        let query: Query = serde_urlencoded::from_str(query).map_err(|why| invalid(&why))?;
        let offset = query.offset.filter(|it| (0..i64::MAX).contains(it));
        let offset =
            offset.ok_or_else(|| invalid(&"`offset` must be that of the record, as health names it"));
        let action = match self {
            Self::Retry => Some(Action::Retry(offset.clone()?)),
            Self::Skip => Some(offset.clone().map(|it| Action::Skip(it, query.next.unwrap_or(it + 1)))?),
            Self::DeadLetter => Some(Action::DeadLetter(offset.clone()?)),
            Self::DiscardOutput => Some(Action::DiscardOutput(offset.clone()?)),
            Self::Pause => Some(Action::Pause),
            Self::Resume => Some(Action::Resume),
            Self::Check | Self::Preview => None,
        };
        let partition = TopicPartition::new(query.topic.as_str(), query.partition);
        let member = member_for(dashboard, &query, &partition).await?;
        let outcome = match action {
            Some(action) => {
                member.act(partition.clone(), action).await.map(|()| json!({ "done": action.name() }))
            }
            None => member.blocking_record(partition.clone(), offset?).await.map(describe),
        };
        match outcome {
            Ok(body) => Ok(body),
            Err(ActionError::NotOwned) => Err((StatusCode::CONFLICT, elsewhere(&member, &partition).await)),
            Err(ActionError::Refused(why)) => Err((StatusCode::CONFLICT, why)),
            Err(error) => Err((StatusCode::SERVICE_UNAVAILABLE, error.to_string())),
        }
    }
}

/// The member that owns the partition, or else one that can find its owner.
async fn member_for(
    dashboard: &Dashboard,
    query: &Query,
    partition: &TopicPartition,
) -> Result<ConsumerHandle, Refusal> {
    let sources =
        dashboard.sources.iter().filter(|it| query.cluster.as_ref().is_none_or(|name| **name == *it.cluster));
    let members = sources.filter_map(|it| it.member.as_ref()).filter(|it| it.address().connected());
    let members: Vec<_> =
        members.filter(|it| query.group.as_ref().is_none_or(|group| group == it.progress_name())).collect();
    let mut owners = Vec::new();
    for member in &members {
        owners.extend(member.local_owner(partition).await);
    }
    // the dashboard may have both an added member and the one that it was added to
    owners.dedup_by(|one, other| one.address() == other.address());
    if let Some(id) = query.member.as_ref().filter(|_| !owners.is_empty()) {
        for owner in owners {
            if owner.status().await.is_ok_and(|it| it.consumer_id == *id) {
                return Ok(owner);
            }
        }
        return Err((
            StatusCode::NOT_FOUND,
            format!("no member {id} reads {partition} in this process; check `member`"),
        ));
    }
    if owners.len() > 1 {
        let why = format!(
            "several systems of this process own {partition}; add `group`, or `group` and `cluster`, or in a share group `member` with a consumer id"
        );
        return Err((StatusCode::BAD_REQUEST, why));
    }
    let why = "no running member of this process matches; check `group` and `cluster`, or use the owner's dashboard";
    owners.pop().or_else(|| members.first().copied().cloned()).ok_or((StatusCode::NOT_FOUND, why.to_owned()))
}

/// Names the owner of a partition that `member` does not own.
async fn elsewhere(member: &ConsumerHandle, partition: &TopicPartition) -> String {
    let view = tokio::time::timeout(OWNER_LOOKUP, member.group()).await.ok().and_then(Result::ok);
    let Some(view) = view else {
        return format!(
            "this process does not own {partition}, and cannot read the group; use the owner's dashboard"
        );
    };
    let shown = view
        .partitions
        .iter()
        .find(|it| *it.topic == *partition.topic && it.partition == partition.partition);
    let Some(shown) = shown else {
        return format!(
            "group {} does not read {partition}; check the topic, the partition and `group`",
            member.progress_name()
        );
    };
    let readers = Vec::from_iter(shown.shared_by());
    if !readers.is_empty() && !shown.is_own {
        return format!("{partition} is read by {}; use the dashboards of those members", readers.join(", "));
    }
    match view.members.iter().find(|it| it.id == shown.owner_member && !it.is_own) {
        Some(owner) => {
            let host = owner.host(&view.group).map(|host| format!(" on {host}")).unwrap_or_default();
            format!("{partition} is owned by {}{host}; use the dashboard of that member", owner.id)
        }
        None => format!("{partition} is between two owners; try again when the rebalance has ended"),
    }
}

fn describe(blocking: BlockingRecord) -> Value {
    let BlockingRecord { why, attempts, next, is_stopped, is_total, dead_letter_topic, record, .. } =
        blocking;
    let why = kafka_troupe_proto::letters::shortened(&why, ERROR);
    let mut body = json!({ "why": why, "attempts": attempts, "next": next, "stopped": is_stopped });
    if is_total {
        body["total"] = true.into();
    }
    match record {
        Ok(record) => {
            body["key"] = preview(record.key(), PREVIEW.0);
            body["value"] = preview(record.value(), PREVIEW.1);
            body["timestamp"] = record.timestamp().into();
            body["dead_letter_topic"] = dead_letter_topic.as_deref().into();
        }
        Err(why) => body["unread"] = why.into(),
    }
    body
}

/// The first `most` bytes as text. Bytes that are no UTF-8, and characters that are invisible or reorder text, are escaped.
fn preview(bytes: Option<&[u8]>, most: usize) -> Value {
    let Some(bytes) = bytes else { return Value::Null };
    let mut text = String::new();
    // writing to a string cannot fail
    for chunk in bytes[..bytes.len().min(most)].utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '"' | '\'' | '\\' | '\n' | '\t' => text.push(character),
                _ => _ = write!(text, "{}", character.escape_debug()),
            }
        }
        chunk.invalid().iter().for_each(|byte| _ = write!(text, "\\x{byte:02x}"));
    }
    json!({ "text": text, "bytes": bytes.len(), "cut": bytes.len() > most })
}
