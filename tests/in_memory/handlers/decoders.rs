//! Decoded and undecodable records.

use kafka_troupe::decoder::{Decoder, Json, Protobuf, Utf8};
use kafka_troupe::error::DecodeError;
use kafka_troupe_proto::schemas::dead_letter::v1::Header;
use prost::Message as _;

use super::*;

#[derive(serde::Deserialize)]
struct Order {
    id: u32,
}

/// Starts a member whose handler records `offset:text` for each decoded value.
async fn decoding<D: Decoder>(
    cluster: &TestCluster,
    policy: FailurePolicy,
    decoder: D,
    text: impl Fn(&D::Output) -> String + Clone + Send + Sync + 'static,
) -> (ConsumerHandle, Recorder) {
    let (seen, sink) = Recorder::pair();
    let make = sync(move |record: Record<D::Output>, _| {
        sink.push(format!("{}:{}", record.offset(), text(record.decoded())));
        Ok(())
    });
    (start(cluster, &[], topic().decoder(decoder).on_failure(policy).handle(make)).await, seen)
}

const ID: fn(&Order) -> String = |order| order.id.to_string();

#[test]
fn each_decoder_gives_the_handler_its_values() {
    run(async |cluster| {
        produce_batch(cluster, &[r#"{"id":7}"#, r#"{"id":8}"#]);
        let (handle, seen) = decoding(cluster, retry(0), Json::<Order>::new(), ID).await;
        assert_eq!(seen.take(2).await, ["0:7", "1:8"]);
        assert_eq!(shut_down(cluster, &handle).await, Some(2));
    });
    run(async |cluster| {
        produce_batch(cluster, &["grün"]);
        let (handle, seen) = decoding(cluster, retry(0), Utf8, String::clone).await;
        assert_eq!(seen.take(1).await, ["0:grün"]);
        handle.shutdown().await;
    });
    run(async |cluster| {
        let value = Header { key: "k".to_owned(), ..Header::default() }.encode_to_vec();
        cluster.produce("orders", value);
        let decoder = Protobuf::<Header>::new();
        let (handle, seen) = decoding(cluster, retry(0), decoder, |header| header.key.clone()).await;
        assert_eq!(seen.take(1).await, ["0:k"]);
        handle.shutdown().await;
    });
    run(async |cluster| {
        produce_batch(cluster, &["12", "13"]);
        let parse = |record: &Record| record.text().parse::<u64>();
        let (handle, seen) = decoding(cluster, retry(0), parse, |number| (2 * number).to_string()).await;
        assert_eq!(seen.take(2).await, ["0:24", "1:26"]);
        handle.shutdown().await;
    });
}

#[test]
fn an_undecodable_record_stops_its_partition_without_retries_by_default() {
    run(async |cluster| {
        produce_batch(cluster, &[r#"{"id":7}"#, "{", r#"{"id":9}"#]);
        let (handle, seen) = decoding(cluster, retry(5), Json::<Order>::new(), ID).await;
        assert_eq!(seen.settled().await, ["0:7"]);
        let halted = halted(&handle).await;
        assert_eq!((halted.offset, halted.attempts), (1, 1));
        assert_mentions(&halted.why, &["cannot decode the value of orders-0 at offset 1: EOF"]);
        assert_eq!(shut_down(cluster, &handle).await, Some(1));
    });
}

#[test]
fn undecodable_records_have_their_own_policy() {
    run(async |cluster| {
        produce_batch(cluster, &["{", r#"{"id":8}"#, "null"]);
        let policy = retry(5).undecodable(Then::Skip);
        let (handle, seen) = decoding(cluster, policy, Json::<Order>::new(), ID).await;
        assert_eq!(seen.settled().await, ["1:8"]);
        assert_eq!(status(&handle).await.streams[0].skipped, 2);
        assert_eq!(shut_down(cluster, &handle).await, Some(3));
    });
}

#[test]
fn as_value_passes_decode_errors_to_the_handler() {
    run(async |cluster| {
        produce_batch(cluster, &["1", "x"]);
        let parse = (|record: &Record| record.text().parse::<u64>()).as_value();
        let text = |number: &Result<u64, DecodeError>| match number {
            Ok(number) => number.to_string(),
            Err(DecodeError { topic, partition, offset, why, .. }) => {
                format!("{topic}-{partition}@{offset} {why}")
            }
        };
        let (handle, seen) = decoding(cluster, retry(0), parse, text).await;
        assert_eq!(seen.take(2).await, ["0:1", "1:orders-0@1 invalid digit found in string"]);
        assert_eq!(shut_down(cluster, &handle).await, Some(2));
    });
}

#[test]
fn a_decode_error_in_a_batch_fails_only_its_record_without_retries() {
    run(async |cluster| {
        produce_batch(cluster, &["1", "2", "x", "4"]);
        let (seen, sink) = Recorder::pair();
        let make = sync(move |batch: RecordBatch<u64>, _| {
            for record in batch {
                sink.push(record?.into_decoded().to_string());
            }
            Ok(())
        });
        let subscription = topic().on_failure(retry(5).then(Then::Skip));
        let subscription = subscription.decoder(|record: &Record| record.text().parse::<u64>());
        let handle = start(cluster, &[], subscription.handle_batches(10, make)).await;
        assert_eq!(seen.take(3).await, ["1", "2", "4"]);
        assert_eq!(skipped(&handle).await, (1, 2, 1));
        assert_eq!(shut_down(cluster, &handle).await, Some(4));
    });
}

/// What a decoder makes of each value: the text of its output, or the reason of its error.
fn decoded<D: Decoder>(decoder: D, text: fn(&D::Output) -> String, values: &[&[u8]]) -> Vec<String> {
    let mut all = Vec::new();
    run(async |cluster| {
        let (_handle, mut stream) = pull(cluster, &[]).await;
        for value in values {
            cluster.produce("orders", value.to_vec());
            let record = stream.next().await.unwrap().unwrap().decode_with(&decoder);
            all.push(record.map_or_else(|error| error.why, |record| text(record.decoded())));
        }
    });
    all
}

#[test]
fn framed_json_gives_its_schema_id_and_a_mismatch_names_the_remedy() {
    let values: [&[u8]; 3] = [b"\0\0\0\x01\x02{\"id\":7}", b"{\"id\":7}", b"\0\0"];
    let framed =
        decoded(Json::<Order>::new().framed(), |it| format!("{} {}", it.schema_id, it.value.id), &values);
    assert_eq!(framed[0], "258 7");
    assert!(framed[1..].iter().all(|why| why.ends_with("decode without `.framed()`")), "{framed:?}");
    let plain = decoded(Json::<Order>::new(), ID, &values);
    assert!(plain[0].ends_with("(schema id 258): add `.framed()` to the decoder"), "{plain:?}");
    assert_eq!(plain[1..], ["7", "expected value at line 1 column 1"]);
}

#[test]
fn framed_protobuf_gives_its_schema_id_and_message_indexes() {
    let values: [&[u8]; 5] = [
        b"\0\0\0\0\x09\0\x0a\x01k",
        b"\0\0\0\0\x09\x04\x02\x80\x01\x0a\x01k",
        // no indexes, a negative count, and a count far beyond the value
        b"\0\0\0\0\x09",
        b"\0\0\0\0\x09\x01",
        b"\0\0\0\0\x09\xfe\xff\xff\xff\x0f",
    ];
    let decoder = Protobuf::<Header>::new().framed();
    let framed =
        decoded(decoder, |it| format!("{} {:?} {}", it.schema_id, it.message_indexes, it.value.key), &values);
    assert_eq!(framed[..2], ["9 [0] k", "9 [1, 64] k"]);
    assert!(framed[2..].iter().all(|why| why.contains("invalid message indexes")), "{framed:?}");
    let plain = decoded(Protobuf::<Header>::new(), |it| it.key.clone(), &values[..1]);
    assert!(plain[0].contains("schema id 9"), "{plain:?}");
}

#[test]
fn a_decoded_record_has_its_headers_by_name_and_can_be_committed() {
    run(async |cluster| {
        let record = kafka_troupe::testkit::TestRecord::value("x");
        cluster.produce("orders", record.header("hop", "1").header("hop", "2").header("other", "3"));
        let (member, mut stream) = pull(cluster, &[NO_AUTO_COMMIT]).await;
        let record = next_record(&mut stream).await.decode_with(&Utf8).unwrap();
        assert_eq!((record.header("hop"), record.header("ho")), (Some(&b"2"[..]), None));
        member.offsets().commit_record(&record).await.unwrap();
        assert_eq!(committed(cluster, 0), Some(1));
    });
}
