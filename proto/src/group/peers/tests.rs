use super::*;
use crate::group::{Member, SessionNumber, Strategy};

const BACKOFF: u64 = 2000;
const LIMIT: u64 = 4 * BACKOFF;

/// Members a, b and c on topic t, which has three partitions.
/// Members a, b and c on topic t, which has three partitions.
fn three() -> GroupSnapshot {
    GroupSnapshot::of(&[("a", &[("t", 1)]), ("b", &[("t", 1)]), ("c", &[("t", 1)])], &[("t", 3)])
}

fn check(strategy: Strategy) -> PeerCheck {
    let consumer_id = "a".to_owned();
    PeerCheck::new(Settings { consumer_id, strategy, backoff: BACKOFF, max_retries: 4, drain: 0 })
}

/// A check of the range strategy that has read [`three`] at time 0.
fn check_of_three() -> PeerCheck {
    let mut check = check(Strategy::Range);
    check.group_read(0, &three());
    check
}

/// Owners as `topic-partition` and thread.
fn owners(nodes: &[(&str, &str)]) -> Owners {
    let node = |(tp, thread): &(&str, &str)| {
        let (topic, partition) = tp.rsplit_once('-').unwrap();
        let owner = Owner { session: SessionNumber(1), thread: (*thread).to_owned() };
        (TopicPartition::new(topic, partition.parse().unwrap()), owner)
    };
    nodes.iter().map(node).collect()
}

fn names(partitions: &BTreeSet<TopicPartition>) -> Vec<String> {
    partitions.iter().map(TopicPartition::to_string).collect()
}

/// Runs the check that is due against `nodes`. Returns the requested nodes and whether the report changed.
#[track_caller]
fn look(check: &mut PeerCheck, at: u64, nodes: &[(&str, &str)]) -> (Look, bool) {
    assert_eq!(check.due(), Some(at));
    assert_eq!(check.look(at - 1), None);
    let (asked, look) = check.look(at).unwrap();
    assert_eq!(check.look(at), None, "one at a time");
    let mut owners = owners(nodes);
    if let Look::These(these) = &look {
        owners.retain(|tp, _| these.contains(tp));
    }
    (look, check.owners_read::<()>(at, asked, Ok(owners)))
}

/// The faults after two checks of an unchanged group.
#[track_caller]
fn report(strategy: Strategy, snapshot: &GroupSnapshot, nodes: &[(&str, &str)]) -> Vec<PeerFault> {
    let mut check = check(strategy);
    check.group_read(0, snapshot);
    look(&mut check, LIMIT, nodes);
    look(&mut check, LIMIT + BACKOFF, nodes);
    check.faults().to_vec()
}

#[test]
fn a_healthy_group_is_checked_once() {
    let mut check = check(Strategy::Range);
    check.group_read(5, &three());
    let nodes = [("t-0", "a-0"), ("t-1", "b-0"), ("t-2", "c-0")];
    assert_eq!(look(&mut check, 5 + LIMIT, &nodes), (Look::All, false));
    assert_eq!((check.due(), check.faults()), (None, &[][..]));
}

/// Member b uses the old partition count until it polls, 60 s later.
#[test]
fn members_that_poll_for_topics_get_the_time_to_learn_of_partitions() {
    const LATE: u64 = 60_000;
    let mut check = check(Strategy::Range).learning_late(LATE);
    let group =
        |partitions| GroupSnapshot::of(&[("a", &[("t", 1)]), ("b", &[("t", 1)])], &[("t", partitions)]);
    check.group_read(0, &group(2));
    look(&mut check, LATE + LIMIT, &[("t-0", "a-0"), ("t-1", "b-0")]);
    check.group_read(100_000, &group(4));
    assert_eq!(check.look(100_000 + LATE + LIMIT - 1), None, "b may hold on to t-1, and not know of t-3");
    let settled = [("t-0", "a-0"), ("t-1", "a-0"), ("t-2", "b-0"), ("t-3", "b-0")];
    look(&mut check, 100_000 + LATE + LIMIT, &settled);
    assert_eq!((check.due(), check.faults()), (None, &[][..]));
}

#[test]
fn an_idle_member_is_reported_once_until_it_recovers() {
    let mut check = check_of_three();
    let nodes = [("t-0", "a-0"), ("t-1", "b-0")];
    let whole = [("t-0", "a-0"), ("t-1", "b-0"), ("t-2", "c-0")];
    assert_eq!(look(&mut check, LIMIT, &nodes), (Look::All, false), "once is not enough");
    let at = LIMIT + BACKOFF;
    let only = BTreeSet::from([TopicPartition::new("t", 2)]);
    assert_eq!(look(&mut check, at, &nodes), (Look::These(only), true));
    let [fault] = check.faults() else { panic!("{:?}", check.faults()) };
    assert_eq!((fault.member.as_str(), &fault.problem, fault.likely), ("c", &Problem::GaveUp, None));
    assert_eq!(names(&fault.partitions), ["t-2"]);
    let text = fault.to_string();
    assert!(
        text.contains("member c owns nothing although it is assigned t-2,") && text.contains("restart it"),
        "{text}"
    );

    assert!(!look(&mut check, at + BACKOFF, &nodes).1, "reported once");
    assert!(look(&mut check, at + 2 * BACKOFF, &whole).1);
    assert_eq!((check.due(), check.faults()), (None, &[][..]));
}

#[test]
fn a_fault_is_cleared_only_when_its_member_leaves_and_is_not_reported_again() {
    let mut check = check_of_three();
    let nodes = [("t-0", "a-0"), ("t-1", "b-0")];
    look(&mut check, LIMIT, &nodes);
    look(&mut check, LIMIT + BACKOFF, &nodes);
    assert_eq!(check.faults().len(), 1);

    let (mut more, mut rest) = (three(), three());
    more.members.push(Member { id: "d".to_owned(), topics: more.members[0].topics.clone() });
    check.group_read(20_000, &more);
    assert_eq!(check.faults().len(), 1);
    assert_eq!(look(&mut check, 20_000 + LIMIT, &nodes), (Look::All, false));
    assert_eq!(check.faults().len(), 1);

    rest.members.pop();
    check.group_read(40_000, &rest);
    assert_eq!((check.due(), check.faults()), (Some(40_000 + LIMIT), &[][..]));
}

#[test]
fn only_a_changed_snapshot_restarts_the_waiting_time() {
    let mut check = check_of_three();
    check.group_read(100, &three());
    assert_eq!(check.due(), Some(LIMIT));
    let (asked, _) = check.look(LIMIT).unwrap();
    let mut other = three();
    other.members.pop();
    check.group_read(LIMIT, &other);
    assert!(!check.owners_read::<()>(LIMIT, asked, Ok(Owners::new())), "the result is stale");
    assert_eq!(check.due(), Some(2 * LIMIT));
    assert_eq!(look(&mut check, 2 * LIMIT, &[("t-0", "a-0"), ("t-1", "a-0"), ("t-2", "b-0")]).0, Look::All);
    assert_eq!(check.due(), None);
    check.group_read(50_000, &other);
    assert_eq!(check.due(), Some(50_000 + LIMIT), "any read schedules a check");
    other.brokers = 0;
    check.group_read(60_000, &other);
    assert_eq!(check.due(), None, "nobody acts on a plan without brokers");
}

#[test]
fn a_failed_read_is_retried_after_the_backoff() {
    let mut check = check_of_three();
    let (asked, _) = check.look(LIMIT).unwrap();
    assert!(!check.owners_read(LIMIT + 7, asked, Err(())));
    assert_eq!(check.due(), Some(LIMIT + 7 + BACKOFF));
}

#[test]
fn a_wrong_owner_is_reported_with_the_assigned_member() {
    let nodes = [("t-0", "b-0"), ("t-1", "b-0"), ("t-2", "b-0")];
    let faults = report(Strategy::Range, &three(), &nodes);
    let found: Vec<_> = faults
        .iter()
        .map(|fault| (fault.member.as_str(), &fault.problem, names(&fault.partitions)))
        .collect();
    let holds = |planned: &str| Problem::Holds { planned: Some(planned.to_owned()) };
    assert_eq!(found, [("b", &holds("a"), vec!["t-0".into()]), ("b", &holds("c"), vec!["t-2".into()])]);
    assert!(faults[1].to_string().contains("member b owns t-2, assigned to member c"), "{}", faults[1]);
}

#[test]
fn a_partial_claim_is_reported_as_unclaimed() {
    let group = GroupSnapshot::of(&[("a", &[("t", 1)]), ("b", &[("t", 1)])], &[("t", 4)]);
    let faults = report(Strategy::Range, &group, &[("t-0", "a-0"), ("t-1", "a-0"), ("t-2", "b-0")]);
    let [fault] = &faults[..] else { panic!("{faults:?}") };
    assert_eq!((&fault.problem, names(&fault.partitions)), (&Problem::Unclaimed, vec!["t-3".into()]));
}

#[test]
fn the_members_own_pending_work_is_not_reported() {
    let faults = report(Strategy::Range, &three(), &[("t-1", "b-0"), ("t-2", "x-0")]);
    let [fault] = &faults[..] else { panic!("{faults:?}") };
    assert_eq!((&*fault.member, fault.likely), ("x", Some(Likely::NotRegistered)), "t-0 is ours to claim");

    let mut check = check_of_three();
    look(&mut check, LIMIT, &[("t-0", "a-0"), ("t-1", "b-0"), ("t-2", "a-0")]);
    assert_eq!(check.due(), None, "this member releases t-2 itself");
}

#[test]
fn a_refusal_of_round_robin_before_0_10_2_is_given_as_the_reason() {
    let group = GroupSnapshot::of(&[("a", &[("t", 1), ("u", 1)]), ("b", &[("t", 1)])], &[("t", 2), ("u", 1)]);
    let plan = Strategy::RoundRobinBefore1.assign(&group);
    let ours: Vec<_> = plan.iter().filter(|(_, thread)| thread.consumer() == "a").collect();
    let ours: Vec<_> = ours.iter().map(|(tp, thread)| (tp.to_string(), thread.to_string())).collect();
    let nodes: Vec<_> = ours.iter().map(|(tp, thread)| (tp.as_str(), thread.as_str())).collect();
    let faults = report(Strategy::RoundRobinBefore1, &group, &nodes);
    let [fault] = &faults[..] else { panic!("{faults:?}") };
    assert_eq!((fault.member.as_str(), &fault.problem), ("b", &Problem::GaveUp));
    assert_eq!(fault.likely, Some(Likely::RefusesUnequalSubscriptions));
    assert!(fault.to_string().contains("before 0.10.2 refuses roundrobin"), "{fault}");
    // range has no such restriction
    let faults = report(Strategy::Range, &group, &[("t-0", "a-0"), ("u-0", "a-0")]);
    assert_eq!((&faults[0].problem, faults[0].likely), (&Problem::GaveUp, None));
}

#[test]
fn a_peers_strategy_is_inferred_from_its_partitions() {
    let group = GroupSnapshot::of(
        &[("a", &[("t14", 1)]), ("b", &[("t14", 1)]), ("c", &[("t14", 1)])],
        &[("t14", 14)],
    );
    let all = [Strategy::Range, Strategy::RoundRobinBefore1, Strategy::RoundRobin];
    for ours in all {
        for theirs in all.into_iter().filter(|strategy| *strategy != ours) {
            let plan = theirs.assign_to(&group, "b");
            let nodes: Vec<_> =
                plan.iter().map(|(tp, thread)| (tp.to_string(), thread.to_string())).collect();
            let nodes: Vec<_> = nodes.iter().map(|(tp, thread)| (tp.as_str(), thread.as_str())).collect();
            let faults = report(ours, &group, &nodes);
            let holds = faults.iter().filter(|fault| matches!(fault.problem, Problem::Holds { .. }));
            let likely: Vec<_> = holds.map(|fault| (fault.member.as_str(), fault.likely)).collect();
            assert!(!likely.is_empty(), "{ours:?} {theirs:?}");
            assert!(
                likely.iter().all(|it| *it == ("b", Some(Likely::PlansBy(theirs)))),
                "{ours:?} {theirs:?} {likely:?}"
            );
        }
    }
}

#[test]
fn owners_of_unsubscribed_topics_are_reported_but_not_of_deleted_ones() {
    let mut group = three();
    group.partitions.insert("gone".into(), Vec::new());
    group.members[1].topics.insert("gone".into(), 1);
    let nodes =
        [("t-0", "a-0"), ("t-1", "b-0"), ("t-2", "c-0"), ("gone-0", "b-0"), ("__transaction_state-4", "c-0")];
    let faults = report(Strategy::Range, &group, &nodes);
    let [fault] = &faults[..] else { panic!("{faults:?}") };
    assert_eq!((fault.member.as_str(), &fault.problem), ("c", &Problem::Holds { planned: None }));
    assert_eq!(fault.likely, Some(Likely::TakesInTransactionState));
    assert!(fault.to_string().contains("troupe.internal.topics.peers=before-0.11"), "{fault}");
    let mut check = check(Strategy::Range);
    check.group_read(0, &group);
    let concerns = ["t", "gone", "__transaction_state"].map(|topic| check.concerns(topic));
    assert_eq!(concerns, [true, false, true]);
    group.members[2].topics.insert("unread".into(), 1);
    check.group_read(0, &group);
    assert!(!check.concerns("unread"), "by range its partitions are not known to us");
}

#[test]
fn many_partitions_are_counted_not_listed() {
    let partitions = (0..20).map(|partition| TopicPartition::new("t", partition)).collect();
    let fault = PeerFault { member: "m".into(), problem: Problem::GaveUp, partitions, likely: None };
    assert!(fault.to_string().contains("t-6, t-7 and 12 more, which"), "{fault}");
}
