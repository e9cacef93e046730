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
    let (parts, mut failures) = (&member.parts, 0_u32);
    let (pause, max_age) = (parts.config.refresh_leader_backoff, parts.config.metadata_max_age);
    loop {
        let suspects = member
            .standing()
            .fetchers
            .iter()
            .filter(|(_, it)| !it.status.connected)
            .map(|(id, _)| *id)
            .collect();
        let leaders = parts.client.routine().leaders(parts.topics.clone(), suspects).await;
        let problem = leaders.and_then(|leaders| place(member, &leaders)).err();
        failures = if problem.is_some() { failures.saturating_add(1) } else { 0 };
        member.note(Subject::Leaders, problem);
        sleep(pause).await;
        let longest = if failures == 0 { max_age } else { backoff(pause, failures, max_age) };
        _ = timeout(longest.saturating_sub(pause), member.misplaced.notified()).await;
    }
}

/// The error describes a partition that has no fetcher.
fn place(member: &Arc<Member>, leaders: &Leaders) -> Result<(), String> {
    let (topics, assignment) = (&member.parts.topics, member.standing().assignment.clone());
    for topic in topics {
        member.parts.registry.partition_counts.insert(Arc::clone(topic), leaders.partitions_of(topic) as u32);
    }
    let is_left_out = assignment.is_empty() && topics.iter().any(|it| leaders.partitions_of(it) > 0);
    let why = || {
        format!(
            "the brokers may be unable to store the group: {}",
            state_topic_advice(leaders.brokers.len().min(3))
        )
    };
    member.note(Subject::Assignment, is_left_out.then(why));
    let (mut shares, mut assigned, mut result) = (BTreeMap::<i32, Assign>::new(), BTreeSet::new(), Ok(()));
    for id in assignment {
        let Some(topic) = topics.iter().find(|it| leaders.topic_id(it) == Some(id.0)) else {
            result = Err("the metadata lacks a topic that the group coordinator has assigned".to_owned());
            continue;
        };
        let key = TopicPartition::new(Arc::clone(topic), id.1);
        match leaders.broker_of(&key) {
            Ok((_, broker)) => {
                let share = shares.entry(broker.id).or_default();
                share.broker = Some(broker.clone());
                share.partitions.insert(id, key.clone());
            }
            Err(why) => result = Err(format!("{key}: {why}")),
        }
        assigned.insert(key);
    }
    assigned.iter().for_each(|key| member.count(key, |_| {}));
    member.standing().partitions.iter_mut().for_each(|(key, it)| it.is_assigned = assigned.contains(key));
    member.backlog.set_fetchers(shares.keys().map(|id| (*id, fetcher_of(member, *id).outlet())).collect());
    for (id, fetcher) in &member.standing().fetchers {
        fetcher.actor.iter().for_each(|actor| actor.do_send(shares.remove(id).unwrap_or_default()));
    }
    member.standing().is_placed = true;
    result
}

fn fetcher_of(member: &Arc<Member>, broker: i32) -> Address<ShareFetcher> {
    let meter = member.fetcher_meter(broker);
    let mut standing = member.standing();
    let fetcher = standing.fetchers.entry(broker).or_default();
    if fetcher.actor.take_if(|it| !it.connected()).is_some() {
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
