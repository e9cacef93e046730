//! A program that copies dead letters to another topic.

use kafka_troupe::LetterFormat;
use kafka_troupe::producer::Outgoing;
use kafka_troupe::testkit::TestRecord;

use crate::harness::*;

#[test]
fn all_headers_keeps_the_failure_of_a_letter_and_headers_omits_it() {
    let cluster = || TestCluster::new().topic("dead", 1).topic("archive", 1).topic(OUT, 1);
    run_on(cluster, async |cluster| {
        cluster.produce("orders", TestRecord::value("bad").header("tenant", "a"));
        let policy = retry(0).then(Then::DeadLetter("dead".into())).letters(LetterFormat::Spring);
        let (_member, _) = scripted(cluster, policy, &Script::on("bad", Action::Fail)).await;
        group(cluster).until_handled("orders").await;

        let (_copier, mut letters) =
            pull_from(builder(cluster, "b", &[("group.id", "copier")]), "dead").await;
        let letter = next_record(&mut letters).await;
        let producer = cluster.producer().await;
        producer.send(Outgoing::to("archive").value("bad").all_headers(letter.headers())).await.unwrap();
        producer.send(Outgoing::to(OUT).value("bad").headers(letter.headers())).await.unwrap();

        let copy = cluster.records("archive").remove(0);
        assert_eq!(copy.headers, cluster.records("dead")[0].headers);
        assert_eq!(copy.dead_letter().unwrap().topic, "orders");

        let output = cluster.records(OUT).remove(0);
        assert_eq!(output.headers.len(), 1);
        assert_eq!(output.header("tenant"), Some(&b"a"[..]));
    });
}
