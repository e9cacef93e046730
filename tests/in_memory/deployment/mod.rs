//! What depends on the operating system: a machine that sleeps, the real clock of leases, and paths.

use kafka_troupe::ConsumerConfig;
use kafka_troupe_actors::lease::BootInstant;
use kafka_troupe_actors::testkit::clock::suspend;

use crate::harness::*;

/// The delay of each request and response after the machine has woken.
const LATENCY: Duration = millis(400);

/// Records each value, and lets the machine sleep during the first call for "nap" and for "night".
#[derive(Clone)]
struct Sleeper {
    seen: Recorder,
    is_network_slow: Arc<AtomicBool>,
}

impl Sleeper {
    fn handle(&self, record: &Record) -> HandlerResult {
        let value = record.text().into_owned();
        if !self.seen.all().contains(&value) {
            self.is_network_slow.store(value != "after", SeqCst);
            match &*value {
                "nap" => suspend(millis(100)),
                "night" => suspend(secs(8 * 3600)),
                _ => {}
            }
        }
        self.seen.push(value);
        Ok(())
    }
}

/// No timer fires during a sleep, so only the lease's clock can tell the member that its partition may have a new owner.
/// A nap shows that neither a jump of that clock nor the slow network stops delivery by itself.
fn check_that_sleep_ends_the_lease(subscribe: impl AsyncFn(&TestCluster, Sleeper) -> ConsumerHandle) {
    let test = async |cluster: &TestCluster| {
        let sleeper = Sleeper { seen: Recorder::default(), is_network_slow: Arc::default() };
        let Sleeper { seen, is_network_slow } = sleeper.clone();
        let pace = Arc::new(move || if is_network_slow.load(SeqCst) { LATENCY } else { Duration::ZERO });
        cluster.brokers().set_pace(pace.clone());
        cluster.zookeeper().set_pace(pace);
        let member = subscribe(cluster, sleeper).await;
        group(cluster).until_owned("orders").await;
        sleep(secs(1)).await;
        produce_batch(cluster, &["before", "nap", "awake", "night", "after"]);
        seen.reaches(1).await;
        sleep(LATENCY).await;
        assert_eq!(seen.all(), ["before", "nap", "awake", "night"]);
        until("the member has a lease again", || seen.all().contains(&"after".to_owned())).await;
        group(cluster).until_handled("orders").await;
        assert_eq!(shut_down(cluster, &member).await, Some(5));
    };
    run(test);
    in_each(protocols(), async |cluster| test(cluster).await);
}

#[test]
fn an_actor_gets_no_record_after_the_machine_has_slept_past_its_lease() {
    check_that_sleep_ends_the_lease(async |cluster, sleeper| {
        start(cluster, &[], topic().handle(sync(move |record: Record, _| sleeper.handle(&record)))).await
    });
}

#[test]
fn a_concurrent_closure_gets_no_record_after_the_machine_has_slept_past_its_lease() {
    check_that_sleep_ends_the_lease(async |cluster, sleeper| {
        let concurrent = topic().in_flight(InFlight::by_key(16));
        start(cluster, &[], concurrent.handle_async(async move |record| sleeper.handle(&record))).await
    });
}

/// The stream yields its thread now and then, and another task may block that thread for any time.
#[test]
fn no_concurrent_closure_starts_after_a_sleep_between_two_polls_of_its_stream() {
    for sleep_after in (1..1_000).step_by(100) {
        run(async |cluster| {
            produce_batch(cluster, &["value"; 1_500]);
            let (fenced, sink) = Recorder::pair();
            let concurrent = topic().in_flight(InFlight::window(16)).handle_async(async move |record| {
                sink.push(record.is_fenced());
                if sink.count() == sleep_after {
                    actix::spawn(async { suspend(secs(8 * 3600)) });
                }
                HandlerResult::Ok(())
            });
            let member = start(cluster, &[], concurrent).await;
            group(cluster).until_handled("orders").await;
            assert_eq!(fenced.all().iter().position(|it| *it), None, "a sleep after {sleep_after} calls");
            member.shutdown().await;
        });
    }
}

#[test]
fn a_pull_loop_gets_no_record_after_the_machine_has_slept_past_its_lease() {
    check_that_sleep_ends_the_lease(async |cluster, sleeper| {
        let (member, mut stream) = pull(cluster, &[]).await;
        actix::spawn(async move {
            while let Some(record) = stream.next().await {
                sleeper.handle(&record.unwrap()).unwrap();
            }
        });
        member
    });
}

/// The bounds come from `Instant`, so a busy machine cannot fail the test. They allow for the clocks' different rates.
#[test]
fn the_real_clock_of_leases_is_past_zero_and_keeps_pace_with_the_system() {
    let outer = std::time::Instant::now();
    let began = BootInstant::now();
    let inner = std::time::Instant::now();
    std::thread::sleep(millis(50));
    let least = inner.elapsed();
    let passed = BootInstant::now().since(began);
    let most = outer.elapsed();
    assert!(began > BootInstant::default(), "a deadline of zero closes a lease");
    assert!(least * 4 / 5 < passed && passed < most * 5 / 4, "{passed:?} is not from {least:?} to {most:?}");
}

/// On Windows the path begins with a drive and a colon.
#[test]
fn a_config_provider_takes_an_absolute_path() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("app.properties");
    std::fs::write(&file, "kafka\\:group=billing\r\n").unwrap();
    std::fs::write(folder.path().join("client"), "north\r\n").unwrap();
    let config = ConsumerConfig::builder()
        .bootstrap_servers("broker:9092")
        .property("group.id", &format!("${{file:{}:kafka:group}}", file.display()))
        .property("client.id", &format!("${{directory:{}:client}}", folder.path().display()))
        .build()
        .unwrap();
    assert_eq!((&*config.group_id, &*config.client_id), ("billing", "north"));
}
