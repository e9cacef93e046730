//! A group that takes over the changelog of its former name, during a rolling deployment.

use super::*;

const FORMER: Property = ("troupe.former.group.ids", "old");

async fn old_member(cluster: &TestCluster) -> ConsumerHandle {
    let config = cluster.config("old").exactly_once(true).build().unwrap();
    cluster.builder(config).subscription(keeping()).start().await.unwrap()
}

async fn commit_in_old_group(cluster: &TestCluster, input: &str) {
    (0..2).for_each(|partition| produce_to(cluster, partition, &[input]));
    cluster.group("old").until_committed("orders").await;
}

#[test]
fn the_new_name_waits_ready_and_continues_where_the_former_has_ended() {
    for (has_copied_offsets, is_killed) in [(false, false), (true, false), (true, true)] {
        in_each(protocols(), async |cluster| {
            create_topics(cluster, 2);
            let old = old_member(cluster).await;
            commit_in_old_group(cluster, "add a").await;

            if has_copied_offsets {
                (0..2).for_each(|partition| group(cluster).commit("orders", partition, 1));
            }
            let new = start(cluster, &[ON, FORMER, LARGEST], keeping()).await;
            sleep(secs(5)).await;
            commit_in_old_group(cluster, "add a; emit once").await;
            sleep(secs(55)).await;

            let status = new.status().await.unwrap();
            let kinds = Vec::from_iter(status.minor_faults.iter().map(|fault| fault.kind));
            assert_eq!((status.health(), kinds), (Health::Healthy, vec![FaultKind::FormerGroup; 2]));
            assert_mentions(&status.minor_faults[0].cause, &["the former group \"old\""]);

            if is_killed {
                cluster.kill(&old).await;
            } else {
                old.shutdown().await;
            }
            (0..2).for_each(|partition| produce_to(cluster, partition, &["add a"]));
            sleep(secs(if is_killed { 45 } else { 0 })).await;
            commit(cluster, &[]).await;
            new.shutdown().await;

            let successor = keeper(cluster, "b").await;
            assert_eq!([counts(&successor, 0).await, counts(&successor, 1).await], ["a=3", "a=3"]);
            assert_eq!(output(cluster), ["once", "once"]);
        });
    }
}

#[test]
fn without_permission_to_describe_the_former_group_the_member_warns_and_continues() {
    const GROUP_AUTHORIZATION_FAILED: i16 = 30;
    let (log, _guard) = Log::begin();

    run_with_state(async |cluster| {
        create_topics(cluster, 2);
        let old = old_member(cluster).await;
        commit_in_old_group(cluster, "add a").await;
        old.shutdown().await;

        let describing = [ApiKey::DescribeGroups, ApiKey::ConsumerGroupDescribe].map(ApiKey::code);
        cluster.brokers().set_script(move |request| {
            if describing.contains(&request.api) {
                Fate::Refuse(GROUP_AUTHORIZATION_FAILED)
            } else {
                Fate::Respond
            }
        });

        let new = start(cluster, &[ON, FORMER], keeping()).await;
        assert_eq!(counts(&new, 0).await, "a=1");
    });
    assert_mentions(&log.warnings().concat(), &["its former group may still own it"]);
}

#[test]
fn the_new_name_waits_through_a_cooperative_rebalance_of_the_former() {
    run_with_state(async |cluster| {
        create_topics(cluster, 2);
        let slow = || Style::Async.subscribe(topic(), on_wall_clock(), &Switch::default());
        let old = async || {
            let config = cluster.config("old").exactly_once(true).build().unwrap();
            cluster.builder(config).subscription(slow()).start().await.unwrap()
        };

        let _first = old().await;
        commit_in_old_group(cluster, "add a").await;
        let new = start(cluster, &[ON, FORMER], slow()).await;

        // Between the two rounds, the group is stable and the moving partition is in no assignment.
        (0..2).for_each(|partition| produce_to(cluster, partition, &["sleep 9000; emit once"]));
        let _second = old().await;
        sleep(secs(40)).await;

        assert_eq!(output(cluster), ["once", "once"]);
        assert!(new.status().await.unwrap().states.values().all(|state| state.is_restoring));
    });
}

#[test]
fn a_former_member_that_returns_while_the_factory_runs_is_waited_for_again() {
    for leaves_again in [false, true] {
        run_with_state(async |cluster| {
            create_topics(cluster, 2);
            let old = old_member(cluster).await;
            commit_in_old_group(cluster, "add a").await;
            old.shutdown().await;

            let slow_factory = topic().handle_state(Changelog::topic(CHANGELOG), async |state| {
                sleep(secs(12)).await;
                Keeper::new(state, &Switch::default())
            });
            let new = start(cluster, &[ON, FORMER], slow_factory).await;
            sleep(secs(2)).await;

            let returned = old_member(cluster).await;
            commit_in_old_group(cluster, "add a; emit once").await;
            sleep(secs(if leaves_again { 0 } else { 20 })).await;
            returned.shutdown().await;

            sleep(secs(40)).await;
            assert_eq!([counts(&new, 0).await, counts(&new, 1).await], ["a=2", "a=2"]);
            assert_eq!(output(cluster), ["once", "once"]);
        });
    }
}

#[test]
fn the_new_name_continues_after_what_the_former_has_given_up() {
    run_with_state(async |cluster| {
        let skipping = topic().on_failure(retry(0).then(Then::Skip));
        let skipping = Style::Sync.subscribe(skipping, on_wall_clock(), &Switch::default());
        let config = cluster.config("old").exactly_once(true).build().unwrap();
        let old = cluster.builder(config).subscription(skipping).start().await.unwrap();

        for input in ["add a", "flaky"] {
            produce(cluster, &[input]);
            cluster.group("old").until_committed("orders").await;
        }
        old.shutdown().await;

        let new = start(cluster, &[ON, FORMER], keeping()).await;
        commit(cluster, &["add a"]).await;
        assert_eq!(counts(&new, 0).await, "a=2");
    });
}
