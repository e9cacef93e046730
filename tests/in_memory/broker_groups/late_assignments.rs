//! `caught_up` for a new member: under KIP-848 the coordinator computes at most one assignment a second, and in
//! each cooperative protocol a partition comes only after its owner has revoked it.

use kafka_troupe_actors::testkit::TopicAccess;

use super::*;

/// The assignment interval, and two fetches that wait.
const PROMPTLY: Duration = secs(4);

/// Starts a member for `idle`, and at once adds one for the 100 records of `orders`.
async fn with_added_member(cluster: &TestCluster) -> (ConsumerHandle, Recorder) {
    cluster.brokers().set_assignment_interval(secs(1));
    cluster.create_topic("idle", 1);
    produce_batch(cluster, &["x"; 100]);

    let idle = Subscription::topic("idle").handle(recording().1);
    let member = builder(cluster, "a", &[]).subscription(idle).spawn().await.unwrap();

    let (handled, factory) = recording();
    member.subscribe().subscription(topic().handle(factory)).spawn().await.unwrap();
    (member, handled)
}

#[test]
fn a_member_has_caught_up_only_with_the_partitions_of_its_late_assignment() {
    run_in(Group::Consumer, async |cluster| {
        let (member, handled) = with_added_member(cluster).await;

        timeout(PROMPTLY, member.caught_up()).await.unwrap().unwrap();
        assert_eq!(handled.all().len(), 100);
    });
}

#[test]
fn a_partition_of_a_late_assignment_is_not_reported_as_another_members() {
    run_in(Group::Consumer, async |cluster| {
        let (member, handled) = with_added_member(cluster).await;

        timeout(PROMPTLY, member.partition_caught_up("orders", 0)).await.unwrap().unwrap();
        assert_eq!(handled.all().len(), 100);
    });
}

#[test]
fn a_job_handles_the_partitions_of_its_late_assignment() {
    run_in(Group::Consumer, async |cluster| {
        let (member, handled) = with_added_member(cluster).await;

        member.run_to_end().await.unwrap();
        assert_eq!(handled.all().len(), 100);
    });
}

#[test]
fn a_dead_member_that_keeps_no_partition_of_the_new_one_does_not_delay_its_wait() {
    run_in(Group::Consumer, async |cluster| {
        let (dead, _stream) = pull_from(builder(cluster, "dead", &[]), "orders").await;
        settled(cluster, 1).await;
        cluster.kill(&dead).await;

        let (member, _) = with_added_member(cluster).await;
        timeout(PROMPTLY, member.caught_up()).await.unwrap().unwrap();
    });
}

/// Fills four partitions, and returns a subscription that takes a second for each record.
fn with_backlog(cluster: &TestCluster) -> impl Fn(&Recorder<i32>) -> Subscribed {
    cluster.create_topic("orders", 4);
    (0..4).for_each(|partition| produce_to(cluster, partition, &["x"; 20]));

    |handled| {
        let handled = handled.clone();
        topic().handle_async(async move |record| {
            sleep(secs(1)).await;
            handled.push(record.partition());
            anyhow::Ok(())
        })
    }
}

#[test]
fn a_new_member_waits_for_the_partitions_that_a_running_one_hands_over() {
    in_each(protocols(), async |cluster| {
        let (subscribe, handled) = (with_backlog(cluster), Recorder::default());
        let _running = start(cluster, &[], subscribe(&Recorder::default())).await;
        sleep(secs(3)).await;

        let new = builder(cluster, "new", &[]).subscription(subscribe(&handled)).spawn().await.unwrap();
        new.caught_up().await.unwrap();
        assert!(handled.count() >= 30, "{}", handled.count());
    });
}

#[test]
fn no_partition_is_missed_on_its_way_to_an_added_member() {
    in_each(protocols(), async |cluster| {
        let (subscribe, handled) = (with_backlog(cluster), Recorder::default());
        let member = start(cluster, &[], subscribe(&handled)).await;
        sleep(secs(3)).await;

        member.subscribe().subscription(subscribe(&handled)).spawn().await.unwrap();
        member.caught_up().await.unwrap();
        assert_eq!(handled.count(), 80);
    });
}

#[test]
fn a_new_member_waits_for_a_partition_whose_handover_takes_longer_than_two_heartbeats() {
    for is_added in [true, false] {
        run_in(Group::Consumer, async |cluster| {
            cluster.create_topic("orders", 2);
            (0..2).for_each(|partition| produce_to(cluster, partition, &["x"; 5]));

            let (handled, sink) = Recorder::pair();
            let slow = |seconds| {
                let sink = sink.clone();
                topic().streams(2).handle_async(async move |record| {
                    sleep(secs(if record.offset() == 0 { 14 } else { seconds })).await;
                    sink.push(record.offset());
                    anyhow::Ok(())
                })
            };

            let first = start(cluster, &[], slow(0)).await;
            sleep(millis(100)).await;
            let second = if is_added { first.subscribe() } else { builder(cluster, "other", &[]) };
            let second = second.subscription(slow(5)).spawn().await.unwrap();

            if is_added { first.caught_up().await } else { second.caught_up().await }.unwrap();
            assert_eq!(handled.count(), 10, "added: {is_added}");
        });
    }
}

#[test]
fn a_new_member_waits_for_the_partitions_of_a_dead_one_until_its_session_ends() {
    run_in(Group::Consumer, async |cluster| {
        let (subscribe, handled) = (with_backlog(cluster), Recorder::default());
        let dead = start(cluster, &[], subscribe(&Recorder::default())).await;
        sleep(secs(3)).await;
        cluster.kill(&dead).await;

        let new = builder(cluster, "new", &[]).subscription(subscribe(&handled)).spawn().await.unwrap();
        timeout(secs(150), new.caught_up()).await.unwrap().unwrap();
        assert!(handled.count() >= 40, "{}", handled.count());
    });
}

#[test]
fn if_the_group_cannot_be_described_only_the_first_wait_takes_two_heartbeats() {
    run_in(Group::Consumer, async |cluster| {
        cluster.create_topic("secret", 1);
        let (other, _stream) = pull_from(builder(cluster, "other", &[]), "secret").await;
        cluster.kill(&other).await;
        cluster.brokers().set_topic_access("secret", TopicAccess::Nothing);

        let began = Instant::now();
        let (member, handled) = with_added_member(cluster).await;
        member.caught_up().await.unwrap();
        assert_eq!(handled.all().len(), 100);
        assert!((secs(10)..secs(15)).contains(&began.elapsed()), "{:?}", began.elapsed());

        timeout(PROMPTLY, member.caught_up()).await.unwrap().unwrap();
    });
}
