//! The outcome of a commit for each partition, with one member or several.

use super::*;

/// A member that has read three records of each of the topic's `partitions`.
async fn having_read_three_of_each(cluster: &TestCluster, partitions: i32) -> (ConsumerHandle, KafkaStream) {
    fill_with(cluster, "orders", partitions, &["0", "1", "2"]);
    let (handle, mut stream) = pull(cluster, &[NO_AUTO_COMMIT]).await;
    take(&mut stream, 3 * partitions as usize).await;
    stream.ack();
    (handle, stream)
}

#[test]
fn each_partition_succeeds_or_fails_independently() {
    run(async |cluster| {
        let (handle, _stream) = having_read_three_of_each(cluster, 5).await;
        assert_eq!(handle.commit_offsets([(orders(1), 2)]).await.unwrap().all(), Ok(1));
        cluster.zookeeper().put("/consumers/g/offsets/orders/4", b"odd");
        let asked =
            [(orders(0), 2), (orders(1), 1), (orders(2), -1), (orders(3), 4), (orders(4), 3), (orders(5), 1)];
        let outcome = handle.commit_offsets(asked).await.unwrap();
        let error = |partition| outcome.of("orders", partition).unwrap().clone().unwrap_err();
        assert_eq!(stored(outcome.of("orders", 0).unwrap().clone()), (2, true));
        assert_eq!(error(1), CommitError::Backwards { partition: orders(1), stored: 2, offset: 1 });
        assert_eq!(error(2), CommitError::Negative { partition: orders(2), offset: -1 });
        assert_eq!(error(3), CommitError::NotDelivered { partition: orders(3), delivered: 3, offset: 4 });
        let CommitError::Store { partition, why } = error(4) else { panic!("{:?}", error(4)) };
        assert!(partition == orders(4) && why.contains("/consumers/g/offsets/orders/4"), "{why}");
        assert_eq!(error(5), CommitError::NotOwned(orders(5)));
        assert_eq!(outcome.iter().count(), 6);
        assert_eq!([0, 1, 2, 3, 5].map(|it| committed(cluster, it)), [Some(2), Some(2), None, None, None]);
        assert_eq!(cluster.zookeeper().node("/consumers/g/offsets/orders/4").unwrap().data, b"odd");
        let outcome = handle.commit().await.unwrap();
        assert!(matches!(outcome.all(), Err(CommitError::Store { .. })), "{outcome:?}");
        assert!((0..4).all(|partition| group(cluster).committed("orders", partition) == Some(3)));
        handle.shutdown().await;
    });
}

#[test]
fn a_commit_covers_the_partitions_of_added_members() {
    run(async |cluster| {
        cluster.create_topic("most", 1);
        let (first, more, most) = (orders(0), TopicPartition::new("more", 0), TopicPartition::new("most", 0));
        ["orders", "more"].iter().for_each(|topic| fill_with(cluster, topic, 1, &["0", "1"]));
        let (handle, mut stream) = pull(cluster, &[NO_AUTO_COMMIT]).await;
        let (added, mut its) = pull_from(handle.subscribe(), "more").await;
        let third =
            handle.subscribe().subscription(Subscription::topic("most").pull()).start().await.unwrap();
        for stream in [&mut stream, &mut its] {
            assert_eq!(take(stream, 2).await, ["0", "1"]);
            stream.ack();
        }
        let unowned = orders(9);
        let asked = || [(first.clone(), 1), (more.clone(), 1), (unowned.clone(), 1)];
        let outcome = handle.commit_offsets(asked()).await.unwrap();
        assert_eq!(stored(outcome.of("orders", 0).unwrap().clone()), (1, true));
        assert_eq!(stored(outcome.of("more", 0).unwrap().clone()), (1, true));
        assert_eq!(outcome.of("orders", 9), Some(&Err(CommitError::NotOwned(unowned.clone()))));
        // the added member's handle commits only its own partitions
        let outcome = added.commit_offsets(asked()).await.unwrap();
        assert_eq!(outcome.of("orders", 0), Some(&Err(CommitError::NotOwned(first.clone()))));
        assert_eq!(stored(outcome.of("more", 0).unwrap().clone()), (1, false));
        // a member that has shut down does not fail the others' commits
        third.shutdown().await;
        let outcome = handle.commit_offsets([(first.clone(), 2), (most.clone(), 1)]).await.unwrap();
        assert_eq!(stored(outcome.of("orders", 0).unwrap().clone()), (2, true));
        assert_eq!(outcome.of("most", 0), Some(&Err(CommitError::NotOwned(most))));
        assert_eq!(handle.commit().await.unwrap().all(), Ok(1), "of the added one");
        assert_eq!(group(cluster).committed("more", 0), Some(2));
        handle.shutdown().await;
        assert_eq!(added.commit().await, Err(CommitError::NotRunning));
    });
}

#[test]
fn a_member_that_is_shutting_down_does_not_fail_the_commits_of_others() {
    for delay in (0..80).step_by(2) {
        run_timed(async |cluster| {
            let (handle, _stream) = having_read_three_of_each(cluster, 1).await;
            cluster.create_topic("more", 1);
            let added =
                handle.subscribe().subscription(Subscription::topic("more").pull()).start().await.unwrap();
            until_promptly("the added one owns its partition", || group(cluster).owner("more", 0).is_some())
                .await;
            cluster.zookeeper().set_pace(Arc::new(|| millis(4)));
            let ending = actix::spawn(async move { added.shutdown().await });
            sleep(millis(delay)).await;
            let outcome = handle.commit_offsets([(orders(0), 2)]).await;
            assert_eq!(outcome.unwrap().all(), Ok(1), "after {delay} ms");
            ending.await.unwrap();
            handle.shutdown().await;
        });
    }
}

#[test]
fn a_dead_committer_fails_only_the_partitions_of_its_member() {
    run_timed(async |cluster| {
        let (handle, _stream) = having_read_three_of_each(cluster, 1).await;
        fill_with(cluster, "more", 1, &["0", "1"]);
        let (added, mut its) = pull_from(handle.subscribe(), "more").await;
        assert_eq!(take(&mut its, 2).await, ["0", "1"]);
        let crashing = keep_committer_down(added.clone());
        sleep(millis(10)).await;
        let more = TopicPartition::new("more", 0);
        let outcome = handle.commit_offsets([(orders(0), 2), (more, 1)]).await.unwrap();
        assert_eq!(stored(outcome.of("orders", 0).unwrap().clone()), (2, true));
        assert_eq!(outcome.of("more", 0), Some(&Err(CommitError::NotRunning)));
        let outcome = handle.commit().await.unwrap();
        assert_eq!(stored(outcome.of("orders", 0).unwrap().clone()), (3, true));
        assert_eq!(outcome.of("more", 0), Some(&Err(CommitError::NotRunning)));
        crashing.abort();
        handle.shutdown().await;
    });
}

#[test]
fn an_added_member_commits_through_the_first_handle_even_during_shutdown() {
    run(async |cluster| {
        cluster.zookeeper().set_pace(Arc::new(|| millis(4)));
        fill_with(cluster, "more", 1, &["0", "1"]);
        let builder =
            builder(cluster, "a", &[NO_AUTO_COMMIT]).subscription(Subscription::topic("orders").pull());
        let offsets = builder.offsets();
        let handle = builder.start().await.unwrap();
        let (outcomes, sink) = Outcomes::pair();
        let subscribed = Subscription::topic("more").handle_async(async move |record| {
            if record.offset() > 0 {
                sleep(secs(1)).await;
            }
            sink.push(offsets.commit_record(&record).await);
            anyhow::Ok(())
        });
        handle.subscribe().subscription(subscribed).start().await.unwrap();
        assert_eq!(stored(outcomes.next().await), (1, true));
        handle.shutdown().await;
        assert_eq!(stored(outcomes.unread().remove(0)), (2, true));
        assert_eq!(group(cluster).committed("more", 0), Some(2));
    });
}
