//! A job reports no success that its rebalance listener or closures could undo.

use super::*;

/// Starts a member whose group has committed all ten records, and whose listener needs a minute to rewind them.
async fn rewinding_late(cluster: &TestCluster, script: &Script, panics: bool) -> ConsumerHandle {
    produce_batch(cluster, &["x"; 10]);
    group(cluster).commit("orders", 0, 10);

    let rewinding = listener(move |notice| {
        assert!(!panics, "as planned");
        async move {
            let Notice::Start(starting) = notice else { return };
            sleep(secs(60)).await;

            // A call without partitions refuses the seek.
            let _ = starting.seek(&orders(0), 0);
        }
    });
    let builder = builder(cluster, "a", &[]).rebalance_listener(rewinding);
    builder.subscription(topic().handle(script.factory())).spawn().await.unwrap()
}

fn committing_groups() -> impl Iterator<Item = Group> {
    job_groups().filter(|kind| *kind != Group::None)
}

#[test]
fn a_job_and_caught_up_wait_for_a_late_listener() {
    for is_job in [true, false] {
        in_each(committing_groups(), async |cluster| {
            let script = Script::default();
            let member = rewinding_late(cluster, &script, false).await;

            if is_job {
                run_job(&member).await.unwrap();
            } else {
                member.caught_up().await.unwrap();
            }
            assert_eq!(script.done.count(), 10);
        });
    }
}

#[test]
fn a_listener_that_has_panicked_ends_the_job() {
    on_brokers(async |cluster| {
        let member = rewinding_late(cluster, &Script::default(), true).await;

        let error = run_job(&member).await.unwrap_err();
        assert_mentions(&error.to_string(), &["Listener", "panicked or stopped"]);
    });
}

/// The job has committed before its shutdown, so no final commit is missing.
#[test]
fn a_failure_of_on_revoked_fails_the_job() {
    in_each(job_groups(), async |cluster| {
        produce_batch(cluster, &["x"; 3]);
        let failing = builder(cluster, "a", &[])
            .on_revoked(async |_| Err::<(), _>(anyhow::anyhow!("the database is down")))
            .subscription(topic().handle(recording().1));

        let error = run_job(&failing.spawn().await.unwrap()).await.unwrap_err();
        assert_mentions(&error.to_string(), &["the database is down"]);
    });
}

#[test]
fn a_listener_that_panics_or_is_late_at_the_release_fails_the_job() {
    for panics in [true, false] {
        on_brokers(async |cluster| {
            let failing = listener(move |notice| async move {
                let Notice::Release(_) = notice else { return };
                assert!(!panics, "as planned");
                sleep(secs(600)).await;
            });
            let builder = builder(cluster, "a", &[]).rebalance_listener(failing);
            let member = builder.subscription(topic().handle(recording().1)).spawn().await.unwrap();

            let outcome = run_job(&member).await;
            assert!(matches!(outcome, Err(CatchUpError::ReleaseFailed(_))), "{outcome:?}");
        });
    }
}
