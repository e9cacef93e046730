//! A changelog that has neither record time nor the wall clock.

use super::*;

async fn without_clock(cluster: &TestCluster, style: Style) -> ConsumerHandle {
    let skipping = topic().on_failure(retry(0).then(Then::Skip));
    start(cluster, &[ON], style.subscribe(skipping, Changelog::topic(CHANGELOG), &Switch::default())).await
}

#[test]
fn a_call_that_reads_the_time_stops_its_partition_until_a_clock_is_chosen() {
    for style in Style::ALL {
        for command in ["now", "keep k 60", "wake k 60"] {
            run_with_state(async |cluster| {
                produce(cluster, &["add a", &format!("add b; {command}"), "add c"]);
                let member = without_clock(cluster, style).await;

                let why = failure(&member, FaultKind::StateUnusable).await;
                assert_mentions(&why, &[".record_time(grace)", ".wall_clock()"]);

                sleep(secs(20)).await;
                assert_eq!(shut_down(cluster, &member).await, Some(1), "{style:?}: {command}");
                assert_eq!((stored(cluster, 0), output(cluster)), ("a=1".to_owned(), vec![]));

                prepare(cluster, &[]).await;
                assert!(stored(cluster, 0).starts_with("a=1 b=1 c=1"), "{}", stored(cluster, 0));
            });
        }
    }
}

#[test]
fn deadlines_need_no_clock_and_stored_timers_fire() {
    run_with_state(async |cluster| {
        prepare(cluster, &["wake stored 100", "keep lent 100"]).await;

        let member = without_clock(cluster, Style::Sync).await;
        commit(cluster, &["wake dated at 110", "keep dated until 110"]).await;
        assert_eq!(stored(cluster, 0), "dated=1 lent=1");

        sleep(secs(120)).await;
        assert_eq!(stored(cluster, 0), "rang-dated=1 rang-stored=1");
        assert_eq!(member.health().await, Health::Healthy);
    });
}

#[test]
fn a_timer_whose_call_reads_the_time_stops_its_partition_and_is_kept() {
    run_with_state(async |cluster| {
        prepare(cluster, &["wake clock 30"]).await;

        let member = without_clock(cluster, Style::Sync).await;
        sleep(secs(30)).await;
        assert_mentions(&failure(&member, FaultKind::StateUnusable).await, &[".wall_clock()"]);
        member.shutdown().await;
        assert_eq!(stored(cluster, 0), "");

        let _member = keeper(cluster, "b").await;
        until("the timer has fired", || stored(cluster, 0) == "rang-clock=1").await;
    });
}
