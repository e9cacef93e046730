//! The commits that start and renew the lease.

use super::*;

#[test]
fn delivery_starts_as_soon_as_the_first_commit_is_accepted() {
    for (offset, kind) in [(Some(0), "handler"), (Some(0), "in flight"), (Some(0), "pull"), (None, "handler")]
    {
        under_both(async |cluster| {
            produce(cluster, &["a"]);
            offset.into_iter().for_each(|offset| cluster.brokers().store_offset("g", &orders(0), offset));
            cluster.brokers().spoil_offsets(OffsetsFault::CommitLate(millis(107)));
            let (began, script) = (Instant::now(), Script::default());
            let subscribed = match kind {
                "handler" => topic().handle(script.factory()),
                "in flight" => topic().in_flight(InFlight::window(2)).handle(script.factory()),
                _ => topic().pull(),
            };
            let sent = requests(cluster, ApiKey::OffsetCommit);
            let member = start(cluster, &[], subscribed).await;
            match member.streams("orders").first_mut() {
                Some(stream) => next(stream).await,
                None => script.seen.next().await,
            };
            let [(sent, _)] = sent.all()[..] else { panic!("{} commits", sent.count()) };
            assert!((107..112).contains(&sent.elapsed().as_millis()), "{kind}: {:?}", sent.elapsed());
            assert!(began.elapsed() < millis(500), "{kind}: {:?}", began.elapsed());
        });
    }
}

#[test]
fn one_stored_offset_is_repeated_six_times_per_session_unless_commits_are_manual() {
    for (properties, count) in [(&[][..], 12), (&[NO_AUTO_COMMIT], 0)] {
        under_both(async |cluster| {
            cluster.create_topic("orders", 3);
            produce(cluster, &["a"]);
            let (_a, seen) = join(cluster, "a", properties).await;
            seen.next().await;
            sleep(millis(500)).await;
            let stored = stored(cluster);
            sleep(SESSION * 2).await;
            assert_eq!(stored.all(), vec![0; count]);
            produce(cluster, &["b"]);
            assert_eq!(seen.next().await, "b");
        });
    }
}

#[test]
fn delivery_pauses_while_no_commit_is_accepted() {
    under_both(async |cluster| {
        let (_a, seen) = join(cluster, "a", &[]).await;
        group(cluster).until_owned("orders").await;
        script(cluster, ApiKey::OffsetCommit, &[Fate::Refuse(14); 100]);
        sleep(SESSION * 2 / 3).await;
        produce(cluster, &["a"]);
        assert_eq!(seen.settled().await, [""; 0]);
        script(cluster, ApiKey::OffsetCommit, &[]);
        assert_eq!(seen.next().await, "a");
    });
}

#[test]
fn a_topic_whose_commits_fail_does_not_pause_the_others() {
    under_both(async |cluster| {
        cluster.create_topic("broken", 1);
        let (seen, make) = recording();
        let member = builder(cluster, "a", &[("auto.commit.interval.ms", "100")])
            .subscription(Subscription::topic("broken").pull());
        let _a = member.subscription(topic().handle(make)).start().await.unwrap();
        group(cluster).until_owned("broken").await;
        for _ in 0..200 {
            cluster.brokers().spoil_offsets(OffsetsFault::CommitRefused(TopicPartition::new("broken", 0), 3));
        }
        for _ in 0..60 {
            produce(cluster, &["a"]);
            sleep(millis(250)).await;
            assert_eq!(seen.unread(), ["a"]);
        }
    });
}

#[test]
fn a_retried_proof_does_not_undo_a_commit_or_a_seek() {
    under_both(async |cluster| {
        produce(cluster, &["a", "b", "c"]);
        let (a, seen) = join(cluster, "a", &[("offsets.channel.backoff.ms", "300")]).await;
        seen.take(3).await;
        for target in [3, 1] {
            script(cluster, ApiKey::OffsetCommit, &[Fate::Refuse(14)]);
            requests(cluster, ApiKey::OffsetCommit).next().await;
            let stored = stored(cluster);
            match target {
                3 => assert_eq!(commit(&a).await, Ok(1)),
                _ => a.seek("orders", 0, target).await.unwrap(),
            }
            assert_eq!(stored.take(3).await, [target; 3]);
        }
    });
}

#[test]
fn a_member_without_any_position_stays_in_its_group_and_can_seek() {
    under_both(async |cluster| {
        produce(cluster, &["a", "b"]);
        let (a, seen) = join(cluster, "a", &[("auto.offset.reset", "none")]).await;
        sleep(secs(2)).await;
        let before = cluster.brokers().group("g").members;
        assert_eq!((seen.settled().await, committed(cluster, 0)), (vec![], None));
        a.seek("orders", 0, 1).await.unwrap();
        assert_eq!((seen.next().await, cluster.brokers().group("g").members), ("b".to_owned(), before));
    });
}

#[test]
fn a_backlog_from_before_a_recreation_does_not_outlast_the_lease() {
    under_both(async |cluster| {
        produce_batch(cluster, &["old"; 30]);
        let script = Script::on("old", Action::Sleep(secs(1)));
        let _a = start(cluster, &[], topic().handle(script.factory())).await;
        script.seen.next().await;
        cluster.delete_topic("orders");
        cluster.create_topic("orders", 1);
        produce(cluster, &["new"]);
        until("the new topic is read", || script.seen.all().contains(&"new".to_owned())).await;
    });
}
