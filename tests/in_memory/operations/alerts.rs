//! A table: each shipped alert in each kind of group. A cell causes the alert's event, and reads the series of its rule.

use kafka_troupe::producer::Outgoing;
use kafka_troupe::state::{Changelog, State, Timer};
use kafka_troupe::{Flush, Output, metrics};

use crate::harness::*;
use crate::kinds_of_group::{cluster_of, columns};

const RULES: &str = include_str!("../../../docs/alerts.yml");

/// One letter for each of the [`columns`]. `F`: the series show the event. `R`: the start refuses the
/// feature that has the event. `M`: the member is failing instead, which `TroupeMemberFailing` shows.
/// `-`: the kind of group has no such thing as a session, a lock, an owner node or a position, so the event shows
/// in no series.
const TABLE: [(&str, &str); 23] = [
    ("TroupeMemberFailing", "FFFFFFFF"),
    ("TroupeMemberSuspended", "FFFFMMMM"),
    ("TroupeTopicMissing", "FFFFFFFF"),
    ("TroupePartitionsUnowned", "FFFF----"),
    ("TroupeRecordsLate", "FFFFFFFF"),
    ("TroupeStreamNotPulled", "FFFFFFRF"),
    ("TroupeTransactionOpen", "F--FFF-F"),
    ("TroupeNeverCommitted", "FFFFFFR-"),
    ("TroupeHandlerErrors", "FFFFFFFF"),
    ("TroupeHandlerSlow", "FFFFFFFF"),
    ("TroupeWritesFailing", "FFFFFFFF"),
    ("TroupeTransactionsAborting", "RRRRFFRR"),
    ("TroupeStateNearlyFull", "RRRRFFRR"),
    ("TroupeStateNotRestored", "RRRRFFRR"),
    ("TroupeTimersLate", "RRRRFFRR"),
    ("TroupeChangelogLost", "RRRRFFRR"),
    ("TroupeSessionLost", "FFFFFF--"),
    ("TroupeResetSkippedRecords", "FFFFFF-F"),
    ("TroupeRecordsSkipped", "FFFFFFFF"),
    ("TroupeOutputDiscarded", "FFFFFFRF"),
    ("TroupeDeadLetters", "FFFFFFFF"),
    ("TroupeLastDeliveries", "------F-"),
    ("TroupeLocksLost", "------F-"),
];

/// The series of one scrape, of which only those may be read that a rule names.
struct Scrape {
    text: String,
    rule: &'static str,
}

impl Scrape {
    async fn of(member: &ConsumerHandle, alert: &str) -> Self {
        let rule = RULES.split("- alert: ").find(|rule| rule.lines().next() == Some(alert)).expect(alert);
        Self { text: metrics::scrape([member]).await, rule }
    }

    /// The largest value of the series with this name whose labels include `label`.
    fn labelled(&self, name: &str, label: &str) -> Option<f64> {
        assert!(self.rule.contains(name), "the rule does not read {name}");
        let lines =
            self.text.lines().filter(|line| line.starts_with(&format!("{name}{{")) && line.contains(label));

        lines.map(|line| line.rsplit_once(' ').unwrap().1.parse().unwrap()).reduce(f64::max)
    }

    fn value(&self, name: &str) -> Option<f64> {
        self.labelled(name, "")
    }

    fn is_positive(&self, name: &str) -> bool {
        self.value(name) > Some(0.0)
    }

    /// Whether the series meet the rule's condition, apart from how long they have done so.
    fn shows(&self, alert: &str) -> bool {
        match alert {
            "TroupeMemberFailing" => self.labelled("troupe_health", "state=\"failing\"") == Some(1.0),
            "TroupeMemberSuspended" => self.labelled("troupe_health", "state=\"suspended\"") == Some(1.0),
            "TroupeTopicMissing" => self.is_positive("troupe_topic_missing"),
            "TroupePartitionsUnowned" => ["problem=\"gave_up\"", "problem=\"unclaimed\""]
                .iter()
                .any(|problem| self.labelled("troupe_peer_fault_partitions", problem) > Some(0.0)),
            "TroupeRecordsLate" => self.shows_late_records(),
            "TroupeStreamNotPulled" => self.value("troupe_partition_unpulled_seconds") > Some(300.0),
            "TroupeTransactionOpen" => self.value("troupe_partition_open_transaction_seconds") > Some(300.0),
            "TroupeNeverCommitted" => self.is_positive("troupe_never_committed_seconds"),
            "TroupeHandlerErrors" => {
                self.is_positive("troupe_handler_errors_total")
                    && self.is_positive("troupe_handler_duration_seconds_count")
            }
            "TroupeHandlerSlow" => {
                let buckets = "troupe_handler_duration_seconds_bucket";
                self.labelled(buckets, "le=\"1\"") < self.labelled(buckets, "le=\"+Inf\"")
            }
            "TroupeWritesFailing" => self.is_positive("troupe_output_failures_total"),
            "TroupeTransactionsAborting" => self.is_positive("troupe_transactions_aborted_total"),
            "TroupeStateNearlyFull" => {
                let limit = self.value("troupe_state_max_bytes");
                self.value("troupe_state_bytes") > limit.map(|limit| 0.8 * limit)
            }
            "TroupeStateNotRestored" => self.is_positive("troupe_state_restoring"),
            "TroupeTimersLate" => {
                self.labelled("troupe_state_timer_overdue_seconds", "waits_for=\"retry\"") > Some(300.0)
            }
            "TroupeChangelogLost" => self.is_positive("troupe_state_changelog_lost"),
            "TroupeSessionLost" => {
                self.is_positive("troupe_group_lost_sessions_total")
                    || self.is_positive("troupe_zookeeper_lost_sessions_total")
            }
            "TroupeResetSkippedRecords" => self.is_positive("troupe_reset_skipped_records_total"),
            "TroupeRecordsSkipped" => self.is_positive("troupe_stream_skipped_total"),
            "TroupeOutputDiscarded" => self.is_positive("troupe_output_discarded_records_total"),
            "TroupeDeadLetters" => self.is_positive("troupe_stream_dead_letters_total"),
            "TroupeLastDeliveries" => self.is_positive("troupe_share_last_deliveries_total"),
            "TroupeLocksLost" => self.is_positive("troupe_share_lost_locks_total"),
            other => panic!("no condition for {other}"),
        }
    }

    fn shows_late_records(&self) -> bool {
        if let Some(accepted) = self.value("troupe_share_accepted_records_total") {
            return accepted == 0.0 && self.is_positive("troupe_partition_lag_records");
        }

        match self.value("troupe_partition_lag_seconds") {
            Some(age) => age > 300.0,
            None => self.value("troupe_partition_end_offset") > self.value("troupe_partition_acked_offset"),
        }
    }
}

/// Emits a total for each record.
struct Totals(Output);

impl Actor for Totals {
    type Context = Context<Self>;
}

impl Handler<Record> for Totals {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        Ok(self.0.emit_total(&record, Outgoing::to(OUT).value("a total"))?)
    }
}

impl Handler<Flush> for Totals {
    type Result = HandlerResult;

    fn handle(&mut self, _: Flush, _: &mut Context<Self>) -> HandlerResult {
        Ok(())
    }
}

const CHANGELOG: &str = "orders-state";
const OF_STATE: [&str; 4] =
    ["TroupeStateNearlyFull", "TroupeStateNotRestored", "TroupeTimersLate", "TroupeChangelogLost"];

/// Sets a timer of about 150 bytes for each record, whose call then fails.
struct Alarms(State);

impl Actor for Alarms {
    type Context = Context<Self>;
}

impl Handler<Record> for Alarms {
    type Result = HandlerResult;

    fn handle(&mut self, record: Record, _: &mut Context<Self>) -> HandlerResult {
        Ok(self.0.wake_after("a", &record.offset(), Duration::ZERO)?)
    }
}

impl Handler<Timer> for Alarms {
    type Result = HandlerResult;

    fn handle(&mut self, _: Timer, _: &mut Context<Self>) -> HandlerResult {
        Err("no such customer".into())
    }
}

/// Starts a member that is well until [`cause`] is called.
async fn start_for(alert: &str, cluster: &TestCluster) -> Result<ConsumerHandle, String> {
    let has_transactions = alert == "TroupeTransactionsAborting" || OF_STATE.contains(&alert);
    let config = cluster.config("g").consumer_id("a").exactly_once(has_transactions);
    let config = config.auto_commit_enable(alert != "TroupeNeverCommitted");
    let builder = cluster.builder(config.build().map_err(|errors| errors.to_string())?);
    let output = builder.output();
    let scripted =
        |action, then| topic().on_failure(retry(1).then(then)).handle(Script::always(action).factory());

    let subscribed = match alert {
        "TroupeRecordsLate" => scripted(Action::Block, Then::StopPartition),
        "TroupeStreamNotPulled" => topic().pull(),
        "TroupeHandlerSlow" => scripted(Action::Sleep(secs(2)), Then::StopPartition),
        "TroupeRecordsSkipped" => scripted(Action::Fail, Then::Skip),
        "TroupeDeadLetters" | "TroupeTopicMissing" => scripted(Action::Fail, Then::DeadLetter(OUT.into())),
        "TroupeMemberFailing" | "TroupeHandlerErrors" => scripted(Action::Fail, Then::StopPartition),
        "TroupeLastDeliveries" | "TroupeLocksLost" => scripted(Action::FailTransiently, Then::StopPartition),
        "TroupeOutputDiscarded" => topic()
            .on_failure(retry(0).discard_rejected_totals())
            .handle_partitions(async move |_| anyhow::Ok(Totals(output.clone()))),
        _ if OF_STATE.contains(&alert) => {
            let changelog = Changelog::topic(CHANGELOG).wall_clock().max_bytes(500);
            topic().handle_state(changelog, async |state| anyhow::Ok(Alarms(state)))
        }
        _ => topic().handle_async(async move |record| output.emit(&record, Outgoing::to(OUT).value("1"))),
    };

    builder.subscription(subscribed).start().await.map_err(|error| error.to_string())
}

/// Causes the alert's event.
async fn cause(alert: &str, kind: &str, cluster: &TestCluster, member: &ConsumerHandle) {
    let brokers = cluster.brokers();

    match alert {
        "TroupeMemberSuspended" if kind.starts_with("ZooKeeper") || kind == "Bridge" => {
            cluster.zookeeper().sessions_of("a").into_iter().for_each(|id| cluster.zookeeper().suspend(id));
        }
        "TroupeMemberSuspended" => {
            cluster.stop_broker(0);
            sleep(secs(300)).await;
        }
        "TroupeTopicMissing" => cluster.delete_topic(OUT),
        "TroupePartitionsUnowned" => {
            // This member comes first in the assignment, and claims nothing.
            let registration = r#"{"version":1,"subscription":{"orders":1},"pattern":"static"}"#;
            cluster.zookeeper().put("/consumers/g/ids/g_0", registration.as_bytes());
            sleep(member.config().metadata_max_age).await;
        }
        "TroupeWritesFailing" => brokers.refuse_produce(OUT, Some(ErrorCode::NotEnoughReplicas)),
        "TroupeTransactionsAborting" => once(cluster, ApiKey::EndTxn, Fate::Refuse(48)),
        "TroupeChangelogLost" => {
            cluster.delete_topic(CHANGELOG);
            cluster.clone().compacted_topic(CHANGELOG, 1);
        }
        "TroupeStateNotRestored" => {
            brokers.set_cleanup_policy(CHANGELOG, "delete");
            cluster.expire_session(member).await;
        }
        "TroupeTransactionOpen" if !kind.contains("Kafka 0.8") && !kind.contains("Kafka 0.10") => {
            transact(cluster, "k", "open");
        }
        "TroupeOutputDiscarded" => brokers.set_max_message_bytes(OUT, 1),
        "TroupeSessionLost" if kind != "No group" => cluster.expire_session(member).await,
        _ => {}
    }

    for _ in 0..3 {
        cluster.produce("orders", "order");
    }

    match alert {
        "TroupeResetSkippedRecords" => brokers.delete_before(&orders(0), 2),
        "TroupeLastDeliveries" | "TroupeLocksLost" => {
            sleep(secs(5)).await;
            brokers.cut("g");
        }
        "TroupeRecordsLate" | "TroupeStreamNotPulled" | "TroupeTimersLate" => sleep(secs(300)).await,
        "TroupeTransactionOpen" | "TroupeNeverCommitted" => sleep(secs(300)).await,
        _ => {}
    }
}

async fn outcome(alert: &str, kind: &str) -> char {
    let cluster = cluster_of(kind).topic("orders", 1).topic(OUT, 1).compacted_topic(CHANGELOG, 1);
    cluster.brokers().set_group_config("g", &[("share.delivery.count.limit", "2")]);
    let Ok(member) = start_for(alert, &cluster).await else { return 'R' };

    sleep(secs(15)).await;
    assert!(!Scrape::of(&member, alert).await.shows(alert), "{alert} shows before its event with {kind}");

    cause(alert, kind, &cluster, &member).await;
    for _ in 0..14 {
        sleep(secs(5)).await;
        if Scrape::of(&member, alert).await.shows(alert) {
            return 'F';
        }
    }

    let failing = "TroupeMemberFailing";
    if Scrape::of(&member, failing).await.shows(failing) && alert == "TroupeMemberSuspended" {
        'M'
    } else {
        '-'
    }
}

#[test]
fn each_alert_shows_its_event_in_each_kind_of_group() {
    let shipped = RULES.split("- alert: ").skip(1).filter_map(|rule| rule.lines().next());
    assert_eq!(Vec::from_iter(shipped), TABLE.map(|(alert, _)| alert));

    let columns = columns();
    for (row, (alert, letters)) in TABLE.into_iter().enumerate() {
        assert_eq!(letters.len(), columns.len(), "{alert}");
        let cells = columns.iter().zip(letters.chars());

        // By default, the alerts take turns among the kinds of group that show their events.
        let showing = cells.clone().filter(|(_, letter)| *letter == 'F');
        let chosen = showing.cycle().nth(row).unwrap();

        for (kind, expected) in one_of(cells, chosen) {
            assert_eq!(kafka_troupe::testkit::run(outcome(alert, kind)), expected, "{alert} with {kind}");
        }
    }
}

#[test]
#[ignore = "long run: more groups"]
fn each_alert_shows_its_event_in_each_kind_of_group_in_more_groups() {
    in_more_groups(each_alert_shows_its_event_in_each_kind_of_group);
}

#[test]
fn no_partition_counts_as_unowned_while_members_join_leave_and_lose_their_sessions() {
    let alert = "TroupePartitionsUnowned";

    run(async |cluster| {
        cluster.create_topic("orders", 6);
        for partition in 0..6 {
            produce_to(cluster, partition, &["order"; 20]);
        }

        // Each release waits for a call.
        let script = Script::always(Action::Sleep(secs(3)));
        let join = async |id| {
            let subscribed = topic().handle(script.factory());
            builder(cluster, id, &[]).subscription(subscribed).start().await.unwrap()
        };
        let observer = join("a").await;

        let rebalances = async {
            let leaving = join("b").await;
            let expiring = join("c").await;
            settled(cluster, 3).await;
            sleep(secs(12)).await;

            cluster.expire_session(&expiring).await;
            sleep(secs(12)).await;

            leaving.shutdown().await;
            settled(cluster, 2).await;
            sleep(secs(12)).await;
        };
        let scrapes = async {
            while !Scrape::of(&observer, alert).await.shows(alert) {
                sleep(millis(500)).await;
            }
        };

        tokio::select! {
            () = rebalances => {}
            () = scrapes => panic!("{alert} shows during a rebalance"),
        }
    });
}
