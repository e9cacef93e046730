//! How many records a member takes, and what a pause or a shutdown does with them.

use super::*;

const MANY_RECORDS: Property = ("troupe.share.max.records", "100000");

fn taking(time: Duration) -> Script {
    Script::always(Action::Sleep(time))
}

#[test]
fn long_jobs_are_taken_only_for_free_places_from_any_number_of_brokers() {
    run(async |cluster| {
        cluster.create_topic("orders", 2);
        for partition in 0..2 {
            cluster.brokers().set_leader(&orders(partition), Some(partition));
            cluster.brokers().append(&orders(partition), &["a"; 100]);
        }
        let handle = start(cluster, &[], window(3).handle(taking(secs(20)).factory())).await;
        for finished in [0, 3, 6] {
            sleep(secs(if finished == 0 { 10 } else { 20 })).await;
            let partitions = handle.status().await.unwrap().share.unwrap().partitions;
            assert_eq!(partitions.values().map(|it| it.acquired).sum::<u64>(), finished + 3);
        }
    });
}

#[test]
fn eight_members_divide_one_partition_evenly_and_stay_busy() {
    for size in [1, 32] {
        run(async |cluster| {
            let scripts = [(); 8].map(|()| taking(millis(50)));
            for (number, script) in scripts.iter().enumerate() {
                let member = builder(cluster, &format!("m{number}"), &[])
                    .subscription(window(size).handle(script.factory()));
                member.start().await.unwrap();
            }
            sleep(secs(11)).await;
            (0..4 * size).for_each(|_| produce_batch(cluster, &["a"; 100]));
            sleep(millis(2_020)).await;
            let done = scripts.map(|it| it.done.count());
            assert!(done.iter().all(|count| *count >= 36 * size), "{done:?} of {}", 40 * size);

            let is_first_delivery = |job: &(ShareState, i16)| *job == (Accepted, 1);
            assert!(settled(cluster).await.iter().all(is_first_delivery), "a job was returned");
        });
    }
}

#[test]
fn slow_jobs_spread_over_the_members_after_a_burst_of_instant_ones() {
    run(async |cluster| {
        let scripts = three_workers(cluster).await;

        let began = Instant::now();
        produce_batch(cluster, &["instant"; 1_000]);
        produce_batch(cluster, &["slow"; 45]);

        let all = settled(cluster).await;
        assert!(all.len() == 1_045 && all.iter().all(|job| matches!(job, (Accepted, 1 | 2))));
        assert!(began.elapsed() < secs(17), "{:?} after {:?}", slow_jobs_of(&scripts), began.elapsed());
    });
}

#[test]
fn the_property_that_the_warning_names_limits_what_a_member_takes() {
    for (limit, expected) in [(None, 7..=8), (Some("2"), 2..=2), (Some("100"), 75..=100)] {
        run(async |cluster| {
            let (log, _guard) = Log::begin();
            produce_batch(cluster, &["instant"; 500]);
            produce_batch(cluster, &["held"; 200]);

            let property =
                limit.map_or(("max.poll.records", "100"), |limit| ("troupe.share.max.records", limit));
            start(cluster, &[property], window(4).handle(Script::on("held", Action::Block).factory())).await;
            sleep(secs(10)).await;
            assert!(expected.contains(&locked(cluster)), "{limit:?}: {}", locked(cluster));

            let advice = log.lines().filter(|line| line.contains("troupe.share.max.records")).count();
            assert_eq!(advice, if limit.is_none() { 1 } else { 0 });
        });
    }
}

#[test]
fn a_busy_subscription_does_not_slow_down_another() {
    run(async |cluster| {
        produce_batch(cluster, &["a"; 10]);
        cluster.brokers().append(&TopicPartition::new(OUT, 0), &["b"; 500]);
        let builder = builder(cluster, "a", &[]).subscription(topic().handle(taking(secs(1_000)).factory()));
        let handle = builder
            .subscription(Subscription::topic(OUT).handle(Script::default().factory()))
            .start()
            .await
            .unwrap();
        group(cluster).until_handled(OUT).await;
        until_promptly("the slow handler has one record", || locked(cluster) == 1).await;
        assert!(handle.group().await.unwrap().members.iter().map(|it| it.is_own).eq([true, true]));
    });
}

#[test]
fn a_pause_and_a_shutdown_finish_all_acquired_records() {
    for how in ["partition", "topic", "shutdown"] {
        run(async |cluster| {
            produce_batch(cluster, &["a"; 1_000]);
            let script = taking(millis(20));
            let handle = start(cluster, &[MANY_RECORDS], window(4).handle(script.factory())).await;
            script.done.reaches(100).await;
            assert!(locked(cluster) > 8, "{how}");
            match how {
                "partition" => handle.pause([orders(0)]).await.unwrap(),
                "topic" => handle.pause_topic("orders").await.unwrap(),
                _ => assert_eq!(handle.shutdown().await.cut_off, [""; 0]),
            }
            sleep(secs(10)).await;
            let done = script.done.count();
            assert!(done < 200, "{how}: {done}");
            assert_eq!(
                records(cluster),
                [vec![(Accepted, 1); done], vec![(Available, 0); 1_000 - done]].concat(),
                "{how}"
            );
            match how {
                "partition" => handle.resume([orders(0)]).await.unwrap(),
                "topic" => handle.resume_topic("orders").await.unwrap(),
                _ => drop(start(cluster, &[], window(4).handle(script.factory())).await),
            }
            assert_eq!(settled(cluster).await, vec![(Accepted, 1); 1_000], "{how}");
        });
    }
}

#[test]
fn the_records_of_a_quick_handler_stay_intact_while_responses_reuse_their_memory() {
    run(async |cluster| {
        let values = Vec::from_iter((0..12_000).map(|offset| offset.to_string()));
        Vec::from_iter(values.iter().map(String::as_str))
            .chunks(500)
            .for_each(|batch| produce_batch(cluster, batch));
        let (kept, sink) = Recorder::pair();
        let keep_some = sync(move |record: Record, _| {
            assert_eq!(record.text(), record.offset().to_string());
            (record.offset() % 5_000 == 0).then(|| sink.push(record));
            Ok(())
        });
        start(cluster, &[MANY_RECORDS], topic().handle(keep_some)).await;
        assert_eq!(settled(cluster).await, vec![(Accepted, 1); 12_000]);
        assert_eq!(Vec::from_iter(kept.all().iter().map(Record::text)), ["0", "5000", "10000"]);
    });
}

#[test]
fn partitions_take_turns_although_each_job_adds_a_renewal_to_the_session() {
    run(async |cluster| {
        cluster.create_topic("orders", 2);
        for (partition, value) in [(0, "a"), (1, "b")] {
            cluster.brokers().set_leader(&orders(partition), Some(0));
            cluster.brokers().append(&orders(partition), &[value; 20]);
        }
        let script = taking(secs(15));
        start(cluster, &[], topic().handle(script.factory())).await;
        sleep(secs(115)).await;
        assert!(script.seen.all().concat().contains("ababab"), "{:?}", script.seen.all());
    });
}
