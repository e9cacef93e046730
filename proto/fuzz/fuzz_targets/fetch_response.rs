#![no_main]
//! The incremental Fetch decoder must agree with the one-shot decoder on every response that the latter accepts. It must
//! also survive the same bytes as a response with topic ids.

use std::sync::Arc;

use bytes::Bytes;
use kafka_troupe_proto::kafka::fetch::{FetchDecoder, FetchPart, FetchRequest, FetchResponse, TopicIds};
use kafka_troupe_proto::kafka::frame::{Request, Response};
use kafka_troupe_proto::kafka::metadata::TopicId;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: (u8, u16, Vec<u8>)| {
    let (version, split, body) = input;
    let version = i16::from(version) % (FetchRequest::VERSIONS.max + 1);
    let whole = FetchResponse::decode(version, Bytes::from(body.clone()));
    let split = usize::from(split).min(body.len());

    let ids = TopicIds::of([(&Arc::from("topic"), Some(TopicId([0; 16])))]).expect("one id");
    walk(FetchDecoder::by_id(Arc::new(ids), body.len()), &body, split);

    let walked = walk(FetchDecoder::new(version, body.len()).expect("a supported version"), &body, split);
    if let Ok(whole) = whole {
        let records = |response: &FetchResponse| {
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.map(|partition| partition.records.len()).collect::<Vec<_>>()
        };
        assert_eq!(walked, Some(records(&whole)));
    }
});

/// The sizes of the record sets; `None` for an error.
fn walk(mut decoder: FetchDecoder, body: &[u8], split: usize) -> Option<Vec<usize>> {
    let (mut at, mut arrived, mut sizes) = (0, split, Vec::new());
    loop {
        match decoder.next(&body[at..arrived.max(at)]) {
            Err(_) => return None,
            Ok(None) if arrived == body.len() => return None,
            Ok(None) => arrived = body.len(),
            Ok(Some((FetchPart::End, _))) => return Some(sizes),
            Ok(Some((part, consumed))) => {
                at += consumed;
                if let FetchPart::Partition { records_size, .. } = part {
                    at += records_size;
                    sizes.push(records_size);
                }
            }
        }
    }
}
