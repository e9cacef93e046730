//! Completes a picture with what is known about the members in other processes.
//!
//! A peer's report takes the place of the little that the group view says about its members. A partition that
//! nobody has reported is marked as unknown, so that the page claims nothing about it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_troupe_proto::schemas::group::total_lag;
use serde::Serialize;

use super::partition::State;
use super::{Group, GroupReport, Member, Partition, Picture, Report, add_new, share};

/// The last answer of a peer's dashboard.
pub(in crate::web) struct PeerAnswer {
    pub(in crate::web) name: String,
    pub(in crate::web) state: PeerState,
}

pub(in crate::web) enum PeerState {
    /// The first request is under way.
    Pending,
    Reported(Arc<Report>),
    /// With the reason.
    Unknown(String),
}

/// A peer's dashboard on the page.
#[derive(Serialize, Clone, PartialEq, Debug)]
#[serde(tag = "state", rename_all = "lowercase")]
pub(in crate::web) enum Peer {
    Pending,
    Reported,
    Unknown { why: String },
}

/// Turns the `picture` of this `process` into the one that pages show. `answers` is `None` without peers.
pub(in crate::web) fn with_other_processes(
    mut picture: Picture,
    process: &str,
    answers: Option<Vec<PeerAnswer>>,
) -> Picture {
    picture.values_mut().for_each(|group| process.clone_into(&mut group.process));

    // Each process is added once: several addresses may lead to the same one, or to this process.
    let mut added = BTreeSet::from([process]);
    for answer in answers.iter().flatten() {
        if let PeerState::Reported(report) = &answer.state
            && added.insert(&report.process)
        {
            add_report(&mut picture, &answer.name, report);
        }
    }

    let peers = answers.as_ref().map(|answers| BTreeMap::from_iter(answers.iter().map(describe)));
    for group in picture.values_mut() {
        group.peers.clone_from(&peers);
        group.limit_partitions();
        group.mark_members();
        mark_unreported(group);
        update_totals(group);
    }
    picture
}

fn describe(answer: &PeerAnswer) -> (String, Peer) {
    let peer = match &answer.state {
        PeerState::Pending => Peer::Pending,
        PeerState::Reported(_) => Peer::Reported,
        PeerState::Unknown(why) => Peer::Unknown { why: why.clone() },
    };
    (answer.name.clone(), peer)
}

fn add_report(picture: &mut Picture, peer: &str, report: &Report) {
    // without a sample, this process does not know its own groups yet
    let Some(at) = picture.values().map(|group| group.at).max() else { return };

    for reported in &report.groups {
        let known = picture.iter().find(|(_, group)| is_same_group(group, reported));
        let key = match known {
            Some((key, _)) => key.clone(),
            None => format!("peer {} {}", reported.group, reported.cluster),
        };

        let group = picture.entry(key).or_insert_with(|| group_of_peer(reported, at));
        add_members(group, peer, reported);
        add_partitions(group, reported);
        add_history(group, peer, reported);
    }
}

/// Whether a peer's group is this one. Replicas may name the same cluster differently, so it is enough if the
/// group view lists one of the reported members.
fn is_same_group(group: &Group, reported: &GroupReport) -> bool {
    let mut ids = reported.members.iter().flat_map(|(id, member)| member.ids.iter().chain([id]));
    let is_same_cluster = group.cluster == reported.cluster || ids.any(|id| group.listed.contains(id));

    group.group == reported.group && group.share.is_some() == reported.share.is_some() && is_same_cluster
}

/// A group of which this process has no member, such as the member of a peer's table.
fn group_of_peer(reported: &GroupReport, at: i64) -> Group {
    Group {
        at,
        group: reported.group.clone(),
        cluster: reported.cluster.clone(),
        groupless: reported.groupless,
        table: reported.table.clone(),
        share: reported.share.clone(),
        ..Group::default()
    }
}

fn add_members(group: &mut Group, peer: &str, reported: &GroupReport) {
    for (id, member) in &reported.members {
        if group.members.get(id).is_some_and(has_own_status) {
            continue;
        }

        let listed = take_listed(group, id, member);
        let member = Member {
            here: false,
            peer: Some(peer.to_owned()),
            cluster: Some(reported.cluster.clone()),
            host: listed.and_then(|listed| listed.host),
            ..member.clone()
        };
        rename_in_partitions(group, &member.ids, id);
        group.members.insert(id.clone(), member);
    }
}

/// Removes the entries that the group view has for a reported member, and returns the first.
fn take_listed(group: &mut Group, id: &String, member: &Member) -> Option<Member> {
    let mut listed = Vec::new();

    for id in member.ids.iter().chain([id]) {
        if group.members.get(id).is_some_and(|member| !has_own_status(member)) {
            listed.extend(group.members.remove(id));
        }
    }
    listed.into_iter().next()
}

/// Replaces a member's `ids` at the group coordinator, which the group view uses, with the consumer id that
/// the page uses.
fn rename_in_partitions(group: &mut Group, ids: &[String], consumer_id: &str) {
    for partition in group.topics.values_mut().flat_map(BTreeMap::values_mut) {
        if ids.contains(&partition.member) {
            consumer_id.clone_into(&mut partition.member);
        }

        let Some(sharing) = &mut partition.share else { continue };
        for id in ids {
            if sharing.members.remove(id) {
                sharing.members.insert(consumer_id.to_owned());
            }
        }
    }
}

fn add_partitions(group: &mut Group, reported: &GroupReport) {
    for (topic, partitions) in &reported.topics {
        for (number, reported) in partitions {
            if reported.share.is_some() != group.share.is_some() {
                continue;
            }

            let known = group.topics.entry(topic.clone()).or_default().entry(*number).or_default();
            if group.share.is_some() {
                share::add_reported(known, reported);
            } else if is_believed(reported, known) {
                *known = Partition { peer: true, ..reported.clone() };
            }
        }
    }
}

/// Whether a peer's claim to a partition is believed. It is not if another owner is known, because a member
/// that has lost its session reports its partitions until it notices.
fn is_believed(reported: &Partition, known: &Partition) -> bool {
    let is_here = known.acked.is_some() && !known.peer;
    let is_unopposed = known.member.is_empty() || known.member == reported.member;

    !is_here && is_unopposed
}

fn add_history(group: &mut Group, peer: &str, reported: &GroupReport) {
    add_new(&mut group.missing_for_letters, &reported.missing_for_letters);

    for rebalance in &reported.rebalances {
        group.rebalances.insert(rebalance.key(), rebalance.clone());
    }
    for (key, error) in &reported.errors {
        group.errors.insert(format!("{key} {peer}"), error.clone());
    }
}

/// Whether the member's own status is known.
fn has_own_status(member: &Member) -> bool {
    member.here || member.peer.is_some()
}

/// Marks the partitions that would count as active only because nobody has reported their state.
fn mark_unreported(group: &mut Group) {
    let is_known = |id: &String| {
        group.members.get(id).is_some_and(|member| has_own_status(member) && !member.is_silent())
    };

    for partition in group.topics.values_mut().flat_map(BTreeMap::values_mut) {
        let is_unreported = match &partition.share {
            Some(sharing) => !sharing.members.iter().all(is_known),
            None => partition.acked.is_none() || !is_known(&partition.member),
        };
        if !is_unreported || !partition.state.is_active() {
            continue;
        }

        partition.state = State::Unknown;
        if let Some(since) = partition.still_since {
            partition.state = State::Standstill;
            partition.stands_at =
                partition.share.as_ref().map_or(partition.committed, |sharing| sharing.start);
            partition.stands_since = Some(since);
        }
    }
}

fn update_totals(group: &mut Group) {
    if group.members.values().all(|member| member.peer.is_none()) {
        return;
    }

    let others = group.members.values().filter(|member| !member.here);
    let rates =
        others.map(|member| if has_own_status(member) { Some(member.rate) } else { member.committed_rate });
    // a sum with an unknown part is unknown
    group.totals.records_elsewhere = rates.sum();
    group.totals.lag = total_lag(group.partitions().map(|partition| partition.lag));
}
