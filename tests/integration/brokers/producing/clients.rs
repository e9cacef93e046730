//! Output has the same contents and partitions as that of Java's producer and of librdkafka.

use super::*;

on_versions!([V4_1_1], long [V0_8_2_2, V0_9_0_1, V0_10_2_2, V0_11_0_3, V1_1_1, V2_8_2, V3_9_1, V4_4_0]: each_codec_matches_java);

/// In the order of their ids.
const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];
/// Not a power of two, so that every bit of a hash counts.
const PARTITIONS: i32 = 7;

/// A record with all that the version can store. Keys have 0 to 22 bytes.
fn record(version: KafkaVersion, number: i32) -> JavaRecord {
    let mut random = fastrand::Rng::with_seed(number as u64);
    let mut noise = |length| Vec::from_iter((0..length).map(|_| random.u8(..)));
    let (partition, key) = match number % 10 {
        1 => (-1, None),
        2 => (number % PARTITIONS, Some(PINNED.to_vec())),
        _ => (-1, Some(noise(number % 23))),
    };
    let value = match number % 101 {
        0 => None,
        1 => Some(vec![]),
        // spans several blocks of snappy and lz4
        2 => Some([noise(40_000), vec![0; 40_000]].concat()),
        _ => Some(format!("value {number} ").repeat(20).into()),
    };
    let headers = [("h", Some(noise(5))), ("h", None), ("größe", Some(vec![]))];
    let count = if version >= V0_11_0_3 { number as usize % 4 } else { 0 };
    let headers = headers.into_iter().take(count).map(|(name, value)| (name.to_owned(), value)).collect();
    // out of order, with differences that exceed 32 bits
    let timestamp = (version >= V0_10_2_2).then(|| random.i64(1_500_000_000_000..1_600_000_000_000));
    JavaRecord { partition, timestamp, key, value, headers, ..JavaRecord::default() }
}

fn each_codec_matches_java(version: KafkaVersion) {
    let Group { cluster, topic, .. } = Group::shared(version, "emitted", PARTITIONS);
    let mut producer = cluster.java_producer(version, &[]).unwrap();
    (0..300).for_each(|number| producer.send(&topic, &record(version, number)).unwrap());
    assert_eq!(producer.flush().unwrap(), 300);
    let copies = CODECS.map(|codec| Group::new(cluster, &format!("emitted-{codec}"), PARTITIONS));
    let magic = u8::from(version >= V0_10_2_2) + u8::from(version >= V0_11_0_3);
    for ((id, codec), target) in (0..).zip(CODECS).zip(&copies) {
        let group = target.on(&topic);
        let status = finish(&group, copy(&group, &target.topic, &[&format!("compression.type={codec}")]));
        assert_eq!((status.records, status.is_idempotent), (300, Some(magic == 2)), "{codec}");
        let is_replaced = codec == "zstd" && version < V2_8_2 || codec == "lz4" && magic == 0;
        let expected = (magic, if is_replaced { 1 } else { id });
        // a batch that does not shrink is sent uncompressed
        let found = batches(target).into_iter().filter(|it| id == 0 || *it != (magic, 0));
        assert_eq!(BTreeSet::from_iter(found), [expected].into(), "{codec}");
    }
    assert_same(cluster, &[&[&*topic][..], &copies.each_ref().map(|it| &*it.topic)].concat());
}

#[test]
fn consistent_random_matches_librdkafka() {
    troupe_cluster::debian_program("kcat", "kcat").unwrap();
    let [group, target] = ["crc32", "crc32-copy"].map(|name| Group::shared(V3_9_1, name, PARTITIONS));
    let file = group.output().with_extension("lines");
    std::fs::write(&file, String::from_iter((0..300).map(|it| format!("clé {}:{it}\n", it * it)))).unwrap();
    let brokers = group.cluster.bootstrap();
    let command = ["kcat", "-P", "-b", &brokers, "-t", &group.topic, "-K:", "-l", file.to_str().unwrap()];
    let mut kcat = Process::start(command, &file.with_extension("log")).unwrap();
    assert!(kcat.wait().unwrap().success(), "{}", kcat.log());
    assert_eq!(finish(&group, copy(&group, &target.topic, &["partitioner=consistent_random"])).records, 300);
    assert!(group.history().deliveries.iter().all(|it| it.key.is_some()), "kcat sent no keys");
    assert_same(group.cluster, &[&group.topic, &target.topic]);
}
