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
