use std::net::SocketAddr;

use kafka_troupe_proto::kafka::fetch::{FetchPartition, FetchRequest, FetchTopic, FetchedPartition};
use kafka_troupe_proto::kafka::metadata::MetadataRequest;
use kafka_troupe_proto::kafka::records::{NewRecord, RecordBatchWriter, extent};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;

use super::*;

/// A server that answers each request of one connection with the next of `answers`, then stays silent.
async fn server(answers: Vec<Vec<u8>>) -> SocketAddr {
    serve(answers, true).await
}

/// Like [`server`], but closes the connection after the last response unless `stays` is set.
async fn serve(answers: Vec<Vec<u8>>, stays: bool) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("its address");
    tokio::spawn(async move {
        let (mut socket, _) = listener.accept().await?;
        for answer in answers {
            let size = socket.read_u32().await?;
            tokio::io::copy(&mut (&mut socket).take(size.into()), &mut tokio::io::sink()).await?;
            // in pieces, as a slow network delivers it
            for piece in answer.chunks(1_000.max(answer.len() / 1_000)) {
                socket.write_all(piece).await?;
                tokio::task::yield_now().await;
            }
        }
        // until the client hangs up
        if stays { tokio::io::copy(&mut socket, &mut tokio::io::sink()).await } else { Ok(0) }
    });
    address
}

fn framed(body: &[u8]) -> Vec<u8> {
    let size = u32::try_from(body.len()).expect("a small body");
    [&size.to_be_bytes(), body].concat()
}

/// An ApiVersions answer with correlation id 0: Fetch 4 and Metadata 0 to 5.
fn versions() -> Vec<u8> {
    framed(&[0, 0, 0, 0, 0, 0, 0, 0, 0, 2, 0, 1, 0, 4, 0, 4, 0, 3, 0, 0, 0, 5])
}

/// A Fetch 4 answer with correlation id 1: the first `given` bytes of a record set of `claimed`, then one of 3 bytes.
fn fetched(claimed: u32, given: usize) -> Vec<u8> {
    let mut body = [0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 2].to_vec();
    for (partition, claimed, given) in [(0, claimed, given), (1, 3, 3)] {
        body.extend([
            0, 0, 0, partition, 0, 0, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 9, 255, 255, 255, 255,
        ]);
        body.extend(claimed.to_be_bytes());
        body.extend(vec![partition + 1; given]);
    }
    let size = u32::try_from(body.len() - given).expect("a small body") + claimed;
    [&size.to_be_bytes(), &body[..]].concat()
}

fn fetch_request() -> FetchRequest {
    FetchRequest {
        max_wait_ms: 0,
        min_bytes: 1,
        max_bytes: 1,
        read_committed: false,
        session_id: 0,
        session_epoch: -1,
        topics: Vec::new(),
        forgotten: Vec::new(),
        rack: "".into(),
    }
}

async fn connect(address: SocketAddr, timeout_ms: u64) -> Result<BrokerConnection, ConnectionError> {
    let options = ConnectOptions::new("test", Duration::from_millis(timeout_ms));
    BrokerConnection::connect("127.0.0.1", address.port(), options).await
}

/// A connection to a [`server`].
async fn broker(answers: Vec<Vec<u8>>, timeout_ms: u64) -> BrokerConnection {
    connect(server(answers).await, timeout_ms).await.expect("a broker")
}

async fn refusal(answer: &[u8]) -> String {
    let address = server(vec![answer.to_vec()]).await;
    let error = connect(address, 5_000).await.expect_err("that is no Kafka");
    let text = error.to_string();
    assert!(text.contains(&address.to_string()), "{text}");
    text
}

#[tokio::test]
async fn a_tls_or_http_port_is_identified_in_the_error() {
    let tls = refusal(&[0x15, 3, 3, 0, 2, 2, 70]).await;
    assert!(tls.contains("invalid Kafka response") && tls.contains("TLS"), "{tls}");
    let http = refusal(b"HTTP/1.1 400 Bad Request\r\n\r\n").await;
    assert!(http.contains("invalid Kafka response") && http.contains("HTTP"), "{http}");
}

#[tokio::test]
async fn a_lying_size_of_a_response_or_a_record_set_costs_no_memory() {
    let lie = [&100_000_000_u32.to_be_bytes()[..], &[0, 0, 0, 1, 0, 0, 0]].concat();
    let call = broker(vec![versions(), lie], 200).await.call(&MetadataRequest::default()).await;
    let fetch =
        broker(vec![versions(), fetched(100_000_000, 5_000)], 200).await.fetch(&fetch_request()).await;
    for error in [call.err(), fetch.err()].map(|error| error.expect("the rest never comes")) {
        assert!(matches!(error.problem, ConnectionProblem::TimedOut { .. }), "{error}");
    }
}

#[tokio::test]
async fn record_sets_are_read_into_buffers_of_their_own() {
    let mut connection = broker(vec![versions(), fetched(100_000, 100_000)], 5_000).await;
    let answer = connection.fetch(&fetch_request()).await.expect("an answer");
    let [(first, large), (second, small)] = &answer.partitions[..] else { panic!("two partitions") };
    assert_eq!((first.to_string(), second.to_string()), ("t-0".to_owned(), "t-1".to_owned()));
    assert!(large.records.len() == 100_000 && large.records.iter().all(|byte| *byte == 1));
    assert_eq!((&small.records[..], small.high_watermark), (&[2, 2, 2][..], 9));
}

/// Producer 7 aborts the transactions at offsets 0 and 4, and commits the one at offset 2.
#[tokio::test]
async fn a_large_record_set_is_split_between_batches_and_each_piece_lists_only_its_own_aborts() {
    let batch = |offset: i64| {
        let (mut writer, marker) =
            (RecordBatchWriter::new(offset).transactional(7, 0), [0, 0, 0, (offset == 3).into()]);
        if offset % 2 == 1 {
            writer = writer.control();
        }
        writer.push(&NewRecord { key: Some(&marker), value: Some(&[0; 5_000]), ..NewRecord::default() });
        writer.finish().expect("a small batch")
    };
    let (size, all) = (batch(0).len(), (0..7).map(batch).collect::<Vec<_>>().concat());
    let records = &all[..all.len() - 100];
    let mut body = [0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 1, 0, 0, 0, 0, 0, 0].to_vec();
    body.extend([9_i64, 9].map(i64::to_be_bytes).concat());
    body.extend(2_i32.to_be_bytes());
    body.extend([7_i64, 0, 7, 4].map(i64::to_be_bytes).concat());
    body.extend(u32::try_from(records.len()).expect("a small set").to_be_bytes());
    body.extend(records);
    let pairs = [(Some(2), vec![0]), (Some(4), vec![]), (Some(6), vec![4]), (None, vec![])];
    let singles = [&[0][..], &[0], &[], &[], &[4], &[4], &[]];
    for chunk_bytes in [1, 13, size - 1, size, size * 5 / 2, usize::MAX] {
        let mut connection = broker(vec![versions(), framed(&body)], 5_000).await;
        let mut reader = connection.begin_fetch(&fetch_request(), None, chunk_bytes).await.expect("a head");
        let mut pieces = Vec::new();
        while !reader.is_complete() {
            pieces.extend(
                connection.read_fetched(&mut reader).await.expect("a part").into_iter().map(|it| it.1),
            );
        }
        assert!(pieces.iter().flat_map(|it| &it.records).eq(records), "chunks of {chunk_bytes}");
        assert!(pieces.iter().all(|it| it.records.len() <= chunk_bytes.max(size)), "chunks of {chunk_bytes}");
        assert!(pieces.iter().rev().skip(1).all(|it| extent(&it.records).partial.is_none()));
        let aborts = |it: &FetchedPartition| it.aborted.iter().map(|it| it.first_offset).collect::<Vec<_>>();
        if chunk_bytes == size {
            assert_eq!(pieces.iter().map(aborts).collect::<Vec<_>>(), singles);
        }
        if chunk_bytes == size * 5 / 2 {
            let found: Vec<_> =
                pieces.iter().map(|it| (extent(&it.records).next_offset, aborts(it))).collect();
            assert_eq!(found, pairs);
        }
    }
}

/// Batches of these sizes leave pieces that are small, or end far before a chunk does, or exceed it.
#[tokio::test]
async fn a_piece_occupies_little_more_than_its_size() {
    let batch = |(offset, size)| {
        let mut writer = RecordBatchWriter::new(offset);
        writer.push(&NewRecord { value: Some(&vec![0; size]), ..NewRecord::default() });
        writer.finish().expect("a batch")
    };
    let records =
        (0..).zip([1_000, 1_100_000, 90_000, 150_000, 70_000]).map(batch).collect::<Vec<_>>().concat();
    let size = u32::try_from(records.len()).expect("a small set");
    let mut answer = fetched(size, records.len());
    let start = answer.windows(4).rposition(|it| it == size.to_be_bytes()).expect("the set's size") + 4;
    answer[start..][..records.len()].copy_from_slice(&records);
    let mut connection = broker(vec![versions(), answer], 5_000).await;
    let mut reader = connection.begin_fetch(&fetch_request(), None, 200_000).await.expect("a head");
    let mut pieces = Vec::new();
    while !reader.is_complete() {
        pieces.extend(connection.read_fetched(&mut reader).await.expect("a part"));
    }
    drop((connection, reader));
    assert_eq!(pieces.len(), 6);
    for (_, piece) in pieces {
        let size = piece.records.len();
        let mut memory = piece.records.try_into_mut().expect("the only reference");
        memory.clear();
        assert!(!memory.try_reclaim(size + size / 10 + 1), "{size} bytes occupy {}", memory.capacity());
    }
}

/// No real quota produces such a throttle time.
#[tokio::test]
async fn a_broker_that_throttles_us_for_weeks_is_asked_again_after_a_minute() {
    let speaks_fetch_8 = framed(&[0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 1, 0, 4, 0, 8]);
    let mut connection = broker(vec![speaks_fetch_8], 5_000).await;
    for (told, least, most) in [(i32::MAX, 50, 60), (5_000, 1, 5), (-1, 0, 0)] {
        connection.throttled(told);
        let deaf = connection.deaf_for();
        assert!(deaf >= Duration::from_secs(least) && deaf <= Duration::from_secs(most), "{told}: {deaf:?}");
    }
}

#[tokio::test]
async fn a_foreign_correlation_id_is_refused() {
    let mut connection = broker(vec![versions(), framed(&[0, 0, 0, 9, 0, 0])], 5_000).await;
    let error = connection.call(&MetadataRequest::default()).await.expect_err("not our answer");
    assert!(error.to_string().contains("correlation id 9, expected 1"), "{error}");
}

#[tokio::test]
async fn connecting_to_a_silent_or_absent_broker_names_the_cause() {
    let error = connect(server(Vec::new()).await, 100).await.expect_err("it is silent");
    assert!(error.to_string().contains("socket.timeout.ms"), "{error}");
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("its address");
    drop(listener);
    let error = connect(address, 5_000).await.expect_err("nobody listens");
    assert!(matches!(error.problem, ConnectionProblem::Io(_)), "{error}");
}

#[tokio::test]
async fn a_request_the_broker_does_not_know_is_not_sent() {
    let only_fetch = framed(&[0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 1, 0, 0, 0, 5]);
    let mut connection = broker(vec![only_fetch], 5_000).await;
    let error = connection.call(&MetadataRequest::default()).await.expect_err("unknown");
    let told =
        format!("no common version of MetadataRequest: this client supports {}", MetadataRequest::VERSIONS);
    assert!(error.to_string().contains(&told), "{error}");
    assert!(error.to_string().ends_with("a KRaft controller, so use a broker's listener"), "{error}");
}

#[test]
fn only_the_configured_timeout_names_its_property() {
    let options = ConnectOptions::new("", Duration::from_secs(30)).with_timeout(Duration::from_secs(3));
    let waited = |seconds| ConnectionProblem::TimedOut { what: "", limit: Duration::from_secs(seconds) };
    assert_eq!([30, 3].map(|it| hint(&waited(it), &options)), [" (socket.timeout.ms)", ""]);
}

#[tokio::test]
async fn a_close_before_the_response_differs_from_a_close_during_it() {
    for (answers, unanswered) in [(vec![versions()], true), (vec![versions(), vec![0, 0]], false)] {
        let mut connection = connect(serve(answers, false).await, 5_000).await.expect("a broker");
        let error = connection.fetch(&fetch_request()).await.expect_err("it hangs up");
        assert!(error.problem.is_hang_up() && error.unanswered == unanswered, "{error:?}");
    }
    let mut silent = broker(vec![versions()], 200).await;
    let error = silent.fetch(&fetch_request()).await.expect_err("it is silent");
    assert!(!error.unanswered, "{error:?}");
}

#[tokio::test]
async fn a_fetch_response_may_be_as_large_as_was_requested() {
    let partition = FetchPartition { partition: 0, leader_epoch: -1, offset: 0, max_bytes: 200 << 20 };
    let topics = vec![FetchTopic { topic: "t".into(), partitions: vec![partition] }];
    for request in
        [FetchRequest { max_bytes: 200 << 20, ..fetch_request() }, FetchRequest { topics, ..fetch_request() }]
    {
        let answer =
            broker(vec![versions(), fetched(130 << 20, 130 << 20)], 60_000).await.fetch(&request).await;
        assert_eq!(answer.expect("an answer").partitions[0].1.records.len(), 130 << 20);
    }
}

#[tokio::test]
async fn a_fetch_response_far_above_the_request_names_the_property_to_raise() {
    let answer = broker(vec![versions(), fetched(130 << 20, 0)], 60_000).await.fetch(&fetch_request()).await;
    let error = answer.expect_err("it is too large").to_string();
    assert!(error.contains("raise fetch.message.max.bytes"), "{error}");
}

/// A SASL listener answers ApiVersions and closes the connection on any other request.
#[tokio::test]
async fn a_broker_that_has_only_reported_its_versions_and_closes_may_want_sasl() {
    let mut connection =
        connect(serve(vec![versions(), vec![]], false).await, 60_000).await.expect("a broker");
    let error = connection.call(&MetadataRequest::default()).await.expect_err("it hangs up").to_string();
    assert!(error.contains("TLS or SASL"), "{error}");
}

#[tokio::test]
async fn an_aborted_socket_is_reset_instead_of_closed() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let socket = Transport::Tcp.dial("127.0.0.1", port, &Default::default()).await.unwrap();
    let (mut server, _) = listener.accept().await.unwrap();
    socket.abort().unwrap();
    assert_eq!(server.read_u8().await.unwrap_err().kind(), std::io::ErrorKind::ConnectionReset);
}
