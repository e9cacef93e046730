//! Gives each assigned partition to the fetcher of its leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_troupe_proto::TopicPartition;
use tokio::time::{sleep, timeout};

use super::checks::state_topic_advice;
use crate::actors::share::fetcher::Assign;
use crate::actors::share::member::Subject;
use crate::actors::share::{Member, ShareFetcher};
use crate::base::mailbox::Address;
use crate::base::retry::backoff;
use crate::clients::brokers::Leaders;

/// Looks up the leaders every `metadata.max.age.ms`, and sooner after a failure or a new assignment.
pub(super) async fn keep_placed(member: &Arc<Member>) {
    let parts = &member.parts;
    let pause = parts.config.refresh_leader_backoff;
    let max_age = parts.config.metadata_max_age;
    let mut failures = 0_u32;

    loop {
        let disconnected = member
            .state()
            .fetchers
            .iter()
            .filter(|(_, fetcher)| !fetcher.status.connected)
            .map(|(id, _)| *id)
            .collect();
        // Brokers without a connected fetcher are asked last.
        let leaders = parts.client.routine().leaders(parts.topics.clone(), disconnected).await;

        let problem = match leaders {
            Ok(leaders) => place(member, &leaders).err(),
            Err(why) => Some(why),
        };
        failures = if problem.is_some() { failures.saturating_add(1) } else { 0 };
        member.set_problem(Subject::Leaders, problem);

        // Nothing shortens the first part of the wait, which limits the rate of lookups.
        sleep(pause).await;
        let longest = if failures == 0 { max_age } else { backoff(pause, failures, max_age) };
        let _ = timeout(longest.saturating_sub(pause), member.placement_due.notified()).await;
    }
}

/// Sends each fetcher the partitions that its broker leads. The error describes a partition that has no
/// fetcher.
fn place(member: &Arc<Member>, leaders: &Leaders) -> Result<(), String> {
    let topics = &member.parts.topics;
    let assignment = member.state().assignment.clone();
    for topic in topics {
        member.parts.registry.partition_counts.insert(Arc::clone(topic), leaders.partitions_of(topic) as u32);
    }

    let is_left_out = assignment.is_empty() && topics.iter().any(|topic| leaders.partitions_of(topic) > 0);
    member.set_problem(Subject::Assignment, is_left_out.then(|| why_left_out(leaders)));

    let mut by_broker = BTreeMap::<i32, Assign>::new();
    let mut assigned = BTreeSet::new();
    let mut result = Ok(());
    for id @ (topic_id, number) in assignment {
        let Some(topic) = topics.iter().find(|topic| leaders.topic_id(topic) == Some(topic_id)) else {
            result = Err("the metadata lacks a topic that the group coordinator has assigned".to_owned());
            continue;
        };

        let key = TopicPartition::new(Arc::clone(topic), number);
        match leaders.broker_of(&key) {
            Ok((_, broker)) => {
                let assign = by_broker.entry(broker.id).or_default();
                assign.broker = Some(broker.clone());
                assign.partitions.insert(id, key.clone());
            }
            Err(why) => result = Err(format!("{key}: {why}")),
        }
        assigned.insert(key);
    }

    mark_assigned(member, &assigned);
    assign_fetchers(member, by_broker);
    member.state().is_placed = true;
    result
}

/// The likely reason why the member has no partitions, although its topics have some.
fn why_left_out(leaders: &Leaders) -> String {
    let advice = state_topic_advice(leaders.brokers.len().min(3));
    format!("the brokers may be unable to store the group: {advice}")
}

/// Shows the assignment in the status, which also keeps the partitions that the member had earlier.
fn mark_assigned(member: &Member, assigned: &BTreeSet<TopicPartition>) {
    for key in assigned {
        member.add_partition(key);
    }

    for (key, figures) in &mut member.state().partitions {
        figures.is_assigned = assigned.contains(key);
    }
}

/// Starts the missing fetchers, and sends each its partitions. One whose broker leads none gets an empty
/// assignment.
fn assign_fetchers(member: &Arc<Member>, mut by_broker: BTreeMap<i32, Assign>) {
    let outlets = by_broker.keys().map(|id| (*id, ensure_fetcher(member, *id).outlet())).collect();
    member.backlog.set_fetchers(outlets);

    for (id, fetcher) in &member.state().fetchers {
        if let Some(actor) = &fetcher.actor {
            actor.do_send(by_broker.remove(id).unwrap_or_default());
        }
    }
}

/// Returns the fetcher of a broker, after starting or restarting it if necessary.
fn ensure_fetcher(member: &Arc<Member>, broker: i32) -> Address<ShareFetcher> {
    let meter = member.fetcher_meter(broker);
    let mut state = member.state();
    let fetcher = state.fetchers.entry(broker).or_default();

    if fetcher.actor.as_ref().is_some_and(|actor| !actor.connected()) {
        fetcher.actor = None;
        meter.count_restart();
        tracing::error!(
            child = "share-fetcher",
            broker,
            fetcher.restarts = meter.restarts(),
            why = "it ended unexpectedly",
            "restarting actor"
        );
    }

    fetcher.actor.get_or_insert_with(|| ShareFetcher::spawn(member, broker, meter)).clone()
}
