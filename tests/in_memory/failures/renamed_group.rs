//! The retries of another group, which may be the former name of this one.

use kafka_troupe::ConsumerConfig;

use crate::harness::*;

const RETRIES: &str = "retries";

/// Starts a member of `group`, which reads only new orders, and whose handler follows `script`.
async fn join(cluster: &TestCluster, group: &str, more: &[Property<'_>], script: &Script) -> ConsumerHandle {
    let properties = [&[("group.id", group), ("auto.offset.reset", "latest")], more].concat();
    let policy = retry(0).retry_topics([(RETRIES, secs(60))]);
    let member = start(cluster, &properties, topic().on_failure(policy).handle(script.factory())).await;

    cluster.group(group).until_owned("orders").await;
    sleep(secs(1)).await;
    member
}

/// Lets an order fail in `group`, which ends before the retry is due. The order's value is the group's name.
async fn leave_a_retry(cluster: &TestCluster, group: &str) {
    let member = join(cluster, group, &[], &Script::always(Action::Fail)).await;
    produce(cluster, &[group]);
    cluster.group(group).until_handled("orders").await;
    member.shutdown().await;
}

fn in_each_group(test: impl AsyncFn(&TestCluster)) {
    in_each([Group::ZooKeeper, Group::Cooperative, Group::Consumer], async |cluster| {
        cluster.create_topic(RETRIES, 1);
        test(cluster).await;
    });
}

async fn skipped_records(member: &ConsumerHandle) -> u64 {
    status(member).await.streams.iter().map(|stream| stream.skipped).sum()
}

#[test]
fn a_retry_of_the_former_name_stops_its_partition_until_that_name_is_listed() {
    in_each_group(async |cluster| {
        leave_a_retry(cluster, "invoicing").await;
        leave_a_retry(cluster, "billing").await;

        let script = Script::default();
        let unaware = join(cluster, "invoicing", &[], &script).await;
        sleep(secs(120)).await;
        let stop = halted(&unaware).await;
        assert_eq!((stop.topic.as_str(), stop.offset), (RETRIES, 1));
        assert_mentions(&faults(&unaware).await, &["\"billing\"", "troupe.former.group.ids", "skip"]);
        unaware.shutdown().await;

        // the group's own retry, and the order of the other group
        let mut seen = script.seen.all();
        seen.sort();
        assert_eq!(seen, ["billing", "invoicing"]);

        let script = Script::default();
        let renamed = join(cluster, "invoicing", &[("troupe.former.group.ids", "billing")], &script).await;
        cluster.group("invoicing").until_handled(RETRIES).await;
        assert_eq!(script.seen.all(), ["billing"]);
        assert_eq!(skipped_records(&renamed).await, 0);
    });
}

#[test]
fn a_member_that_has_ended_but_is_still_listed_does_not_count_as_a_reader() {
    in_each([Group::Cooperative, Group::Consumer], async |cluster| {
        cluster.create_topic(RETRIES, 1);
        leave_a_retry(cluster, "billing").await;
        sleep(secs(60)).await;

        // a static member does not leave its group, and this one ends without a commit
        let properties = [("group.instance.id", "only"), NO_AUTO_COMMIT];
        join(cluster, "billing", &properties, &Script::default()).await.shutdown().await;

        let member = join(cluster, "invoicing", &[], &Script::default()).await;
        fault_with(&member, "billing").await;
        assert_eq!((halted(&member).await.offset, skipped_records(&member).await), (0, 0));
    });
}

/// Leaves a retry of `billing`, which then lists a static member that has ended for 290 s.
async fn leave_a_retry_and_a_long_session(cluster: &TestCluster) {
    leave_a_retry(cluster, "billing").await;

    let properties = [("group.instance.id", "only"), ("session.timeout.ms", "290000"), NO_AUTO_COMMIT];
    join(cluster, "billing", &properties, &Script::default()).await.shutdown().await;
}

/// Waits for longer than that session, and asserts that the retry of `billing` has stopped its partition.
async fn assert_retry_is_kept(member: &ConsumerHandle) {
    sleep(secs(400)).await;
    assert_eq!(skipped_records(member).await, 0);
    assert_mentions(&faults(member).await, &["\"billing\""]);
}

#[test]
fn a_member_that_has_ended_does_not_count_during_a_long_session() {
    run_in(Group::Cooperative, async |cluster| {
        cluster.create_topic(RETRIES, 1);
        leave_a_retry_and_a_long_session(cluster).await;
        assert_retry_is_kept(&join(cluster, "invoicing", &[], &Script::default()).await).await;
    });
}

#[test]
fn an_offset_that_cannot_be_read_does_not_count_as_a_commit() {
    run_in(Group::Cooperative, async |cluster| {
        // an earlier retry, which the group has committed
        cluster.create_topic(RETRIES, 1);
        leave_a_retry(cluster, "billing").await;
        let billing = join(cluster, "billing", &[], &Script::default()).await;
        cluster.group("billing").until_handled(RETRIES).await;
        billing.shutdown().await;
        leave_a_retry_and_a_long_session(cluster).await;

        let member = join(cluster, "invoicing", &[], &Script::default()).await;
        sleep(secs(70)).await;
        cluster.brokers().set_script(|request| {
            if request.api == ApiKey::OffsetFetch.code() { Fate::Close } else { Fate::Respond }
        });

        sleep(secs(400)).await;
        assert_eq!(skipped_records(&member).await, 1, "only the committed retry is skipped");
    });
}

#[test]
fn two_running_groups_that_share_a_retry_topic_each_handle_their_own_retries() {
    in_each_group(async |cluster| {
        let mut members = Vec::new();
        for group in ["billing", "shipping"] {
            let script = Script::always(Action::Fail);
            let policy = retry(0).retry_topics([(RETRIES, secs(2))]).then(Then::Skip).give_up_at_once();
            let subscription = topic().on_failure(policy).handle(script.factory());
            members.push((start(cluster, &[("group.id", group)], subscription).await, script));
        }

        for _ in 0..100 {
            produce(cluster, &["bad"]);
            sleep(secs(1)).await;
        }
        sleep(secs(100)).await;

        for (_, script) in &members {
            assert_eq!(script.seen.count(), 200);
        }
    });
}

#[test]
fn a_group_that_now_reads_other_topics_does_not_count_as_a_reader() {
    in_each_group(async |cluster| {
        leave_a_retry(cluster, "billing").await;

        cluster.create_topic("payments", 1);
        let payments = Subscription::topic("payments").handle(Script::default().factory());
        let _billing = start(cluster, &[("group.id", "billing")], payments).await;

        assert_retry_is_kept(&join(cluster, "invoicing", &[], &Script::default()).await).await;
    });
}

#[test]
fn an_operator_skips_a_retry_that_nobody_reads() {
    in_each_group(async |cluster| {
        leave_a_retry(cluster, "shipping").await;

        let script = Script::default();
        let member = join(cluster, "invoicing", &[], &script).await;
        fault_with(&member, "shipping").await;

        member.skip(RETRIES, 0, 0).await.unwrap();
        cluster.group("invoicing").until_handled(RETRIES).await;
        recovers(&member).await;
        assert_eq!(script.seen.count(), 0);
    });
}

#[test]
fn a_stopped_partition_continues_once_the_other_group_has_members() {
    in_each_group(async |cluster| {
        leave_a_retry(cluster, "shipping").await;

        let script = Script::default();
        let member = join(cluster, "invoicing", &[], &script).await;
        fault_with(&member, "shipping").await;

        // without a commit, only the member shows that the group reads the retry
        let _other = join(cluster, "shipping", &[NO_AUTO_COMMIT], &Script::default()).await;
        sleep(secs(30 * 60)).await;
        cluster.group("invoicing").until_handled(RETRIES).await;
        recovers(&member).await;
        assert_eq!((script.seen.count(), skipped_records(&member).await), (0, 1));
    });
}

#[test]
fn only_the_retries_that_an_empty_group_has_committed_are_skipped() {
    in_each_group(async |cluster| {
        leave_a_retry(cluster, "shipping").await;
        let other = join(cluster, "shipping", &[], &Script::default()).await;
        cluster.group("shipping").until_handled(RETRIES).await;
        other.shutdown().await;
        leave_a_retry(cluster, "shipping").await;
        sleep(secs(120)).await;

        let script = Script::default();
        let member = join(cluster, "invoicing", &[], &script).await;
        fault_with(&member, "shipping").await;
        assert_eq!(halted(&member).await.offset, 1);
        assert_eq!((script.seen.count(), skipped_records(&member).await), (0, 1));
    });
}

#[test]
fn former_groups_are_given_as_text_or_typed_and_are_checked() {
    let builder = || ConsumerConfig::builder().bootstrap_servers("broker:9092").group_id("invoicing");

    let from_text = builder().property("troupe.former.group.ids", "billing, billing-v2").build().unwrap();
    assert_eq!(from_text, builder().former_group_ids(["billing", "billing-v2"]).build().unwrap());

    let quoted = builder().property("troupe.former.group.ids", "\"billing\"").build().unwrap_err();
    assert_mentions(&quoted.to_string(), &["troupe.former.group.ids", "remove the quotes"]);
}
