//! Compressed records of each generation's producer arrive with the same bytes.

use kafka_protocol::records::Compression;

use crate::differential::raw::{Batch, Raw};
use crate::support::*;

const SNAPPY_FRAME: &[u8] = b"\x82SNAPPY\0";
/// Old producers include the frame's magic number in the header checksum.
const LZ4_WRONG_CHECK: &[u8] = b"\x04\x22\x4d\x18\x60\x40\x1a";
const LZ4_RIGHT_CHECK: &[u8] = b"\x04\x22\x4d\x18\x60\x40\x82";
const ZSTD_FRAME: &[u8] = b"\x28\xb5\x2f\xfd";

/// Three incompressible blocks of 32 KiB, between small records.
fn values() -> Vec<Vec<u8>> {
    let mut noise = vec![0; 98_304];
    fastrand::Rng::with_seed(1).fill(&mut noise);
    vec![b"before".to_vec(), noise, vec![], b"after ".repeat(1000)]
}

/// Checks that a member reads these values, and returns the segment file from the first `frame` on.
fn read_back(group: &Group<'_>, values: &[Vec<u8>], frame: &[u8]) -> Option<Vec<u8>> {
    group.finish([group.start("m", 1, &[])]);
    assert!(group.history().values() == values, "{}: the bytes differ", group.topic);
    let mut log = std::fs::read(group.segment(0)).unwrap();
    Some(log.split_off(log.windows(frame.len()).position(|window| window == frame)?))
}

/// Sends the values in one batch per codec. The frame proves that the log is compressed as intended.
fn round_trip(version: KafkaVersion, values: &[Vec<u8>], codecs: &[(&str, &[u8])]) -> Vec<Vec<u8>> {
    let mut producer = Cluster::shared(version).java_producer(version, &[]).unwrap();
    let sizes = [("linger.ms", "1000"), ("batch.size", "1000000"), ("max.request.size", "20000000")];
    let logs = codecs.iter().map(|&(codec, frame)| {
        let group = Group::shared(version, &format!("codec-{codec}-{}", values.len()), 1);
        producer.configure(&[&sizes[..], &[("compression.type", codec)]].concat()).unwrap();
        group.send(&mut producer, values);
        read_back(&group, values, frame).expect(codec)
    });
    logs.collect()
}

#[test]
fn the_codecs_of_0_8_are_read() {
    round_trip(
        V0_8_2_2,
        &values(),
        &[("lz4", LZ4_WRONG_CHECK), ("snappy", SNAPPY_FRAME), ("gzip", b"\x1f\x8b\x08")],
    );
}

#[test]
fn the_codecs_of_3_9_are_read() {
    round_trip(
        V3_9_1,
        &values(),
        &[("lz4", LZ4_RIGHT_CHECK), ("snappy", SNAPPY_FRAME), ("zstd", ZSTD_FRAME)],
    );
}

#[test]
fn ten_megabytes_in_a_zstd_frame_without_a_content_size_are_read() {
    let frame = round_trip(V3_9_1, &[vec![0; 10 << 20]], &[("zstd", ZSTD_FRAME)]).remove(0);
    // neither a content size of 2, 4 or 8 bytes nor a single segment, which implies one
    assert_eq!(frame[4] & 0b1110_0000, 0, "the frame has a content size");
    assert!(frame.len() < 100_000, "{} bytes in the log", frame.len());
}

/// A message of magic 1 without a key. Its inner offsets are relative, so the broker does not recompress it.
fn message(offset: u64, codec: Compression, value: &[u8]) -> Vec<u8> {
    let sized = |bytes: &[u8]| [&(bytes.len() as u32).to_be_bytes()[..], bytes].concat();
    let body = [&[1, codec as u8][..], &now_ms().to_be_bytes(), &[0xff; 4], &sized(value)].concat();
    let mut crc = flate2::Crc::new();
    crc.update(&body);
    [&offset.to_be_bytes()[..], &sized(&[&crc.sum().to_be_bytes()[..], &body].concat())].concat()
}

/// Clients other than Java's write snappy without xerial's framing.
#[test]
fn unframed_snappy_is_read() {
    let (cluster, topic) = (Cluster::shared(V1_1_1), "unframed");
    cluster.create_topic_with(topic, 1, 1, &[("message.format.version", "0.10.2")]).unwrap();
    let inner: Vec<u8> =
        (0..).zip(values()).flat_map(|(at, value)| message(at, Compression::None, &value)).collect();
    let compressed = snap::raw::Encoder::new().compress_vec(&inner).unwrap();
    let records = message(3, Compression::Snappy, &compressed).into();
    let batch = Batch { topic, partition: 0, magic: 1, codec: "snappy", records, transactional_id: None };
    let mut raw = Raw::connect(cluster.broker(0));
    until_value("an accepted batch", || raw.produce(&batch).0, |code| *code == 0);
    let framed = read_back(&Group::without_topic(cluster, topic), &values(), SNAPPY_FRAME);
    assert!(framed.is_none(), "the broker has recompressed the batch");
}
