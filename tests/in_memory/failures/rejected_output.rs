//! A consumer group and a share group treat a write that fails alike.

use kafka_troupe::producer::Outgoing;

use crate::harness::*;

#[derive(Clone, Copy, Debug)]
enum Problem {
    TooLarge,
    Rejected,
    UnknownPartition,
    UnknownTopic,
    NotAuthorized,
    NotEnoughReplicas,
}

impl Problem {
    fn cause(self, cluster: &TestCluster) {
        let brokers = cluster.brokers();
        match self {
            Self::TooLarge => brokers.set_max_message_bytes(OUT, 10),
            Self::Rejected => brokers.refuse_produce(OUT, Some(ErrorCode::InvalidRecord)),
            Self::UnknownPartition => {}
            Self::UnknownTopic => cluster.delete_topic(OUT),
            Self::NotAuthorized => brokers.refuse_produce(OUT, Some(ErrorCode::TopicAuthorizationFailed)),
            Self::NotEnoughReplicas => brokers.refuse_produce(OUT, Some(ErrorCode::NotEnoughReplicas)),
        }
    }
}

#[test]
fn only_a_record_that_its_topic_has_examined_and_refused_costs_its_input() {
    let problems = [
        (Problem::TooLarge, true),
        (Problem::Rejected, true),
        (Problem::UnknownPartition, false),
        (Problem::UnknownTopic, false),
        (Problem::NotAuthorized, false),
        (Problem::NotEnoughReplicas, false),
    ];
    let policies =
        [(Then::Skip, (1, 0)), (Then::DeadLetter(DEAD.into()), (0, 1)), (Then::StopPartition, (0, 0))];

    for (problem, is_rejection) in problems {
        for (then, given_up) in &policies {
            for kind in [Group::Cooperative, Group::Share] {
                let cluster = || kind.cluster(1).topic(DEAD, 1).topic(OUT, 1);
                run_on(cluster, async |cluster| {
                    problem.cause(cluster);
                    produce(cluster, &["x"]);

                    let builder = builder(cluster, "a", &[]);
                    let output = builder.output();
                    let partition = if matches!(problem, Problem::UnknownPartition) { 9 } else { 0 };
                    let topic = topic().on_failure(retry(0).rejected_output(then.clone()));
                    let copying = topic.handle_async(async move |record| {
                        output.emit(&record, Outgoing::to(OUT).partition(partition).value("copy"))
                    });
                    let member = builder.subscription(copying).start().await.unwrap();
                    sleep(secs(30)).await;

                    let case = format!("{problem:?}, {then:?}, {kind:?}");
                    let expected = if is_rejection { *given_up } else { (0, 0) };
                    let skipped = status(&member).await.streams[0].skipped;
                    assert_eq!((skipped, letters(cluster).len()), expected, "{case}");
                    assert_eq!(member.health().await.is_ready(), expected != (0, 0), "{case}");
                });
            }
        }
    }
}
