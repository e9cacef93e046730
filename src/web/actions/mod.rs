//! The routes below `actions`, through which an operator clears a record that holds up its partition.

mod passing_on;
mod preview;

use std::time::Duration;

use http::StatusCode;
use kafka_troupe_actors::consumer_system::actions::{Action, ActionError, ActionOutcome};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Dashboard;
use super::response::{Response, error, json};
use super::routes::Request;
use crate::config::Coordination;
use crate::{ConsumerHandle, TopicPartition};
use passing_on::pass_on;

/// How long to wait for the group view that names a partition's owner.
const OWNER_LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// What a request below `actions` asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    /// Only checks the token.
    Check,
    Preview,
    Retry,
    Skip,
    DeadLetter,
    GiveUpHeld,
    DiscardOutput,
    SkipTimer,
    Pause,
    Resume,
}

/// Each operation with the name of its route below `actions`.
pub(super) const OPERATIONS: [(&str, Operation); 10] = [
    ("check", Operation::Check),
    ("record", Operation::Preview),
    ("retry", Operation::Retry),
    ("skip", Operation::Skip),
    ("dead-letter", Operation::DeadLetter),
    ("give-up-held", Operation::GiveUpHeld),
    ("discard-output", Operation::DiscardOutput),
    ("skip-timer", Operation::SkipTimer),
    ("pause", Operation::Pause),
    ("resume", Operation::Resume),
];

#[derive(Deserialize, Serialize)]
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
    /// The number of a failing timer.
    timer: Option<u32>,
}

/// Why this process has not carried out a request.
enum Refusal {
    /// No other process would do better.
    Final(StatusCode, String),
    /// Nothing has changed, and another process may have the member or the record.
    NotHere(StatusCode, String),
    /// No member of this process owns the partition. The handle is that of a member that can read the group,
    /// and so name the owner.
    NotOwned(Box<ConsumerHandle>),
}

fn invalid_query(why: impl std::fmt::Display) -> String {
    format!("invalid query: {why}")
}

impl Query {
    fn partition(&self) -> TopicPartition {
        TopicPartition::new(self.topic.as_str(), self.partition)
    }

    fn required_offset(&self) -> Result<i64, Refusal> {
        match self.offset {
            Some(offset) if (0..i64::MAX).contains(&offset) => Ok(offset),
            _ => {
                let why = invalid_query("`offset` must be that of the record, as health names it");
                Err(Refusal::Final(StatusCode::BAD_REQUEST, why))
            }
        }
    }

    fn required_timer(&self) -> Result<u32, Refusal> {
        let why = || invalid_query("`timer` must be the number of the failing timer, as health names it");
        self.timer.ok_or_else(|| Refusal::Final(StatusCode::BAD_REQUEST, why()))
    }
}

impl Operation {
    /// Whether the operation changes anything, and so needs a POST request.
    pub(super) fn is_action(self) -> bool {
        !matches!(self, Self::Check | Self::Preview)
    }

    fn name(self) -> &'static str {
        OPERATIONS.iter().find(|(_, operation)| *operation == self).map_or("", |(name, _)| name)
    }

    /// Checks the token, and tries the operation in this process. Unless the refusal is final, it then passes
    /// the request on to a peer. The refusal is the response only if no peer reports the partition.
    pub(super) async fn respond(self, dashboard: &Dashboard, request: &Request) -> Response {
        if let Some(refusal) = dashboard.access.refusal_of_action(request) {
            return refusal;
        }
        if self == Self::Check {
            return json(StatusCode::OK, &json!({}));
        }

        let query: Query = match serde_urlencoded::from_str(request.uri().query().unwrap_or_default()) {
            Ok(query) => query,
            Err(why) => return error(StatusCode::BAD_REQUEST, &invalid_query(why)),
        };

        let refusal = match self.perform(dashboard, &query).await {
            Ok(body) => return json(StatusCode::OK, &body),
            Err(Refusal::Final(status, why)) => return error(status, &why),
            Err(refusal) => refusal,
        };

        if let Some(response) = pass_on(self, &query, dashboard, request).await {
            return response;
        }

        match refusal {
            Refusal::Final(status, why) | Refusal::NotHere(status, why) => error(status, &why),
            Refusal::NotOwned(member) => {
                error(StatusCode::CONFLICT, &describe_owner(dashboard, &member, &query.partition()).await)
            }
        }
    }

    /// `None` for an operation that changes nothing.
    fn action(self, query: &Query) -> Result<Option<Action>, Refusal> {
        let action = match self {
            Self::Retry => Action::Retry(query.required_offset()?),
            Self::Skip => {
                let offset = query.required_offset()?;
                Action::Skip(offset, query.next.unwrap_or(offset + 1))
            }
            Self::DeadLetter => Action::DeadLetter(query.required_offset()?),
            Self::GiveUpHeld => Action::GiveUpHeld(query.required_offset()?),
            Self::DiscardOutput => Action::DiscardOutput(query.required_offset()?),
            Self::SkipTimer => Action::SkipTimer(query.required_timer()?),
            Self::Pause => Action::Pause,
            Self::Resume => Action::Resume,
            Self::Check | Self::Preview => return Ok(None),
        };
        Ok(Some(action))
    }

    /// Carries out the operation with a member of this process.
    async fn perform(self, dashboard: &Dashboard, query: &Query) -> Result<Value, Refusal> {
        let action = self.action(query)?;
        let partition = query.partition();
        let member = member_for(dashboard, query, &partition).await?;

        let outcome = match action {
            Some(action) => member.act(partition, action).await.map(|outcome| describe_done(action, outcome)),
            None => member.blocking_record(partition, query.required_offset()?).await.map(preview::describe),
        };

        // in a share group, any other reader of the partition may hold the record
        let is_shared = member.config().coordination == Coordination::Share;
        let may_be_held_elsewhere = is_shared && query.member.is_none() && query.offset.is_some();

        outcome.map_err(|error| match error {
            ActionError::NotOwned => Refusal::NotOwned(Box::new(member)),
            ActionError::Refused(why) if may_be_held_elsewhere => Refusal::NotHere(StatusCode::CONFLICT, why),
            ActionError::Refused(why) => Refusal::Final(StatusCode::CONFLICT, why),
            error => Refusal::Final(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
        })
    }
}

/// The response to an action that has taken effect.
fn describe_done(action: Action, outcome: ActionOutcome) -> Value {
    let mut body = json!({ "done": action.name() });
    if outcome.call_may_finish {
        body["call_may_finish"] = true.into();
    }
    if outcome.letter_is_pending {
        body["letter_is_pending"] = true.into();
    }
    body
}

/// The member that owns the partition, or else one that can find its owner.
async fn member_for(
    dashboard: &Dashboard,
    query: &Query,
    partition: &TopicPartition,
) -> Result<ConsumerHandle, Refusal> {
    let members = running_members(dashboard, query);

    let mut owners = Vec::new();
    for member in &members {
        owners.extend(member.owner_of(partition));
    }
    // The dashboard may have both an added member and the one that it was added to.
    owners.dedup_by(|one, other| one.address() == other.address());

    if let Some(id) = &query.member
        && !owners.is_empty()
    {
        for owner in owners {
            if owner.status().await.is_ok_and(|status| status.consumer_id == *id) {
                return Ok(owner);
            }
        }

        let why = format!("no member {id} reads {partition} in this process; check `member`");
        return Err(Refusal::NotHere(StatusCode::NOT_FOUND, why));
    }

    if owners.len() > 1 {
        let why = format!(
            "several systems of this process own {partition}; add `group`, or `group` and `cluster`, or in a \
             share group `member` with a consumer id"
        );
        return Err(Refusal::Final(StatusCode::BAD_REQUEST, why));
    }

    let why = "no running member of this process matches; check `group` and `cluster`, or use the owner's \
               dashboard";
    let member = owners.pop().or_else(|| members.first().copied().cloned());
    member.ok_or_else(|| Refusal::NotHere(StatusCode::NOT_FOUND, why.to_owned()))
}

/// The running members of this process that match the query's cluster and group.
fn running_members<'a>(dashboard: &'a Dashboard, query: &Query) -> Vec<&'a ConsumerHandle> {
    let mut members = Vec::new();

    for source in dashboard.sources.iter() {
        let Some(member) = &source.member else { continue };

        let is_in_cluster = query.cluster.as_ref().is_none_or(|cluster| **cluster == *source.cluster);
        let is_in_group = query.group.as_ref().is_none_or(|group| group == member.progress_name());
        if is_in_cluster && is_in_group && member.address().connected() {
            members.push(member);
        }
    }

    members
}

/// The error message for a partition that `member` does not own. It names the owner, if the group view has
/// one.
async fn describe_owner(
    dashboard: &Dashboard,
    member: &ConsumerHandle,
    partition: &TopicPartition,
) -> String {
    let Ok(Ok(view)) = tokio::time::timeout(OWNER_LOOKUP_TIMEOUT, member.group()).await else {
        return format!(
            "this process does not own {partition}, and cannot read the group; use the owner's dashboard"
        );
    };

    let shown = view
        .partitions
        .iter()
        .find(|shown| *shown.topic == *partition.topic && shown.partition == partition.partition);
    let Some(shown) = shown else {
        return format!(
            "group {} does not read {partition}; check the topic, the partition and `group`",
            member.progress_name()
        );
    };

    let remedy = match dashboard.peers {
        Some(_) => "no peer reports the partition; try again, or see on the page which peers are unknown",
        None => "behind a load balancer, call Dashboard::with_peers",
    };

    let readers = Vec::from_iter(shown.shared_by());
    if !readers.is_empty() && !shown.is_own {
        return format!(
            "{partition} is read by {}; use the dashboards of those members; {remedy}",
            readers.join(", ")
        );
    }

    match view.members.iter().find(|listed| listed.id == shown.owner_member && !listed.is_own) {
        Some(owner) => {
            let host = owner.host(&view.group).map(|host| format!(" on {host}")).unwrap_or_default();
            format!("{partition} is owned by {}{host}; use the dashboard of that member; {remedy}", owner.id)
        }
        None => format!("{partition} is between two owners; try again when the rebalance has ended"),
    }
}
