//! The manual's recipes for jobs, run again at once after a crash. The dead process then still owns its partitions.

use std::collections::BTreeSet;

use super::*;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Recipe {
    Handler,
    ManualCommits,
    Pulled,
    PulledWithAcks,
    RetryTopics,
    ExactlyOnce,
}

/// The partition and the offset of each record that the application has stored.
type Stored = Recorder<(i32, i64)>;

/// Starts a process whose work takes a second for each record.
async fn process(cluster: &TestCluster, id: &str, recipe: Recipe, stored: &Stored) -> ConsumerHandle {
    let property = match recipe {
        Recipe::ManualCommits => NO_AUTO_COMMIT,
        Recipe::ExactlyOnce => ("troupe.exactly.once", "true"),
        _ => ("auto.commit.interval.ms", "2000"),
    };
    let builder = builder(cluster, id, &[property]);

    let stored = stored.clone();
    let store = async move |record: Record| {
        sleep(secs(1)).await;
        let origin = record.origin();
        stored.push((origin.partition, origin.offset));
    };

    if let Recipe::Pulled | Recipe::PulledWithAcks = recipe {
        let subscribed = if recipe == Recipe::Pulled { topic().pull() } else { topic().pull_with_acks() };
        let member = builder.subscription(subscribed).spawn().await.unwrap();

        let mut stream = member.streams("orders").remove(0);
        actix::spawn(async move {
            while let Some(Ok(record)) = stream.next().await {
                store(record).await;
                stream.ack();
            }
        });
        return member;
    }

    let is_retried = recipe == Recipe::RetryTopics;
    let policy = if is_retried { retry(0).retry_topics([("later", secs(20))]) } else { retry(0) };
    let subscribed = topic().on_failure(policy).handle_async(async move |record| {
        anyhow::ensure!(!is_retried || record.topic() == "later" || record.offset() % 2 == 0, "not yet");
        store(record).await;
        Ok(())
    });
    builder.subscription(subscribed).spawn().await.unwrap()
}

async fn crash_and_run_again(cluster: &TestCluster, recipe: Recipe) {
    cluster.create_topic("orders", 4);
    cluster.create_topic("later", 4);
    (0..4).for_each(|partition| produce_to(cluster, partition, &["a"; 5]));

    let stored = Stored::default();
    let first = process(cluster, "first", recipe, &stored).await;
    stored.reaches(5).await;
    cluster.kill(&first).await;

    let second = process(cluster, "second", recipe, &stored).await;
    let outcome = match recipe {
        Recipe::ManualCommits => committing(&second).run().await,
        _ => run_job(&second).await,
    };

    assert!(outcome.is_ok(), "{recipe:?}: {outcome:?}");
    assert_eq!(BTreeSet::from_iter(stored.all()).len(), 20, "{recipe:?}");
    if second.config().has_group() {
        assert_eq!([0, 1, 2, 3].map(|partition| committed(cluster, partition)), [Some(5); 4], "{recipe:?}");
    }
}

#[test]
fn no_recipe_succeeds_before_the_work_of_a_dead_process_is_done() {
    for recipe in [Recipe::Handler, Recipe::Pulled, Recipe::PulledWithAcks] {
        in_each(one_of(job_groups(), Group::Cooperative), async |cluster| {
            crash_and_run_again(cluster, recipe).await;
        });
    }
    for recipe in [Recipe::ManualCommits, Recipe::RetryTopics] {
        in_each(one_of(owning_groups(), Group::ZooKeeper), async |cluster| {
            crash_and_run_again(cluster, recipe).await;
        });
    }
    in_each(one_of(protocols(), Group::Consumer), async |cluster| {
        crash_and_run_again(cluster, Recipe::ExactlyOnce).await;
    });
}

#[test]
#[ignore = "long run: more groups"]
fn no_recipe_succeeds_before_the_work_of_a_dead_process_is_done_in_more_groups() {
    in_more_groups(no_recipe_succeeds_before_the_work_of_a_dead_process_is_done);
}

#[test]
fn a_job_with_deferred_records_takes_over_from_a_dead_process() {
    in_each(owning_groups(), async |cluster| {
        cluster.create_topic("orders", 2);
        (0..2).for_each(|partition| produce_to(cluster, partition, &["a"]));

        let first = deferring(cluster, "first", true).await;
        first.caught_up().await.unwrap();
        cluster.kill(&first).await;

        run_job(&deferring(cluster, "second", true).await).await.unwrap();
        assert_eq!([0, 1].map(|partition| committed(cluster, partition)), [Some(1); 2]);
    });
}
