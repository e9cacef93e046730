//! No letter is written to a topic that could delete it before it is used.

use kafka_troupe::testkit::TestRecord;

use crate::harness::*;

const LETTERS: &str = "letters";

fn dead_lettering() -> FailurePolicy {
    retry(0).then(Then::DeadLetter(LETTERS.into()))
}

/// Fails three records with the same key while the topic of their letters has the `wrong` value, and then
/// corrects it.
async fn letters_wait_for_the_correction(
    cluster: &TestCluster,
    properties: &[Property<'_>],
    policy: FailurePolicy,
    [key, wrong, right]: [&str; 3],
) {
    cluster.create_topic(LETTERS, 1);
    cluster.brokers().set_topic_config(LETTERS, key, wrong);
    for value in ["a", "b", "c"] {
        cluster.produce("orders", TestRecord::value(value).key("customer").partition(0));
    }

    let failing = topic().on_failure(policy).handle(Script::always(Action::Fail).factory());
    let member = start(cluster, properties, failing).await;
    sleep(secs(60)).await;
    assert_eq!(cluster.records(LETTERS).len(), 0);
    assert_mentions(&faults(&member).await, &[LETTERS, key]);

    cluster.brokers().set_topic_config(LETTERS, key, right);
    until("the letters", || cluster.records(LETTERS).len() == 3).await;
    recovers(&member).await;
}

#[test]
fn a_dead_letter_waits_while_its_topic_is_compacted() {
    let compaction = ["cleanup.policy", "compact", "delete"];

    in_each([Group::ZooKeeper, Group::Cooperative, Group::Share, Group::None], async |cluster| {
        letters_wait_for_the_correction(cluster, &[], dead_lettering(), compaction).await;
    });
    run_in(Group::Consumer, async |cluster| {
        letters_wait_for_the_correction(cluster, &[EXACTLY_ONCE], dead_lettering(), compaction).await;
    });
}

#[test]
fn a_retry_waits_while_its_topic_could_delete_it() {
    for setting in [["cleanup.policy", "compact", "delete"], ["retention.ms", "3600000", "86400000"]] {
        run_in(Group::Cooperative, async |cluster| {
            let policy = retry(0).retry_topics([(LETTERS, secs(3_600))]);
            letters_wait_for_the_correction(cluster, &[], policy, setting).await;
        });
    }
}

#[test]
fn a_topic_that_becomes_compacted_gets_no_letters_after_the_next_lookup() {
    run_in(Group::Cooperative, async |cluster| {
        cluster.create_topic(LETTERS, 1);
        let failing = topic().on_failure(dead_lettering()).handle(Script::always(Action::Fail).factory());
        let member = start(cluster, &[], failing).await;
        produce(cluster, &["a"]);
        group(cluster).until_committed("orders").await;

        cluster.brokers().set_topic_config(LETTERS, "cleanup.policy", "compact");
        for _ in 0..10 {
            produce(cluster, &["b"]);
            sleep(secs(60)).await;
        }

        let written = cluster.records(LETTERS).len();
        assert!(written <= 7, "{written} letters");
        assert_eq!(committed(cluster, 0), Some(written as i64));
        assert_mentions(&faults(&member).await, &["is compacted"]);
    });
}
