//! Reads with two Troupe members in turn. The second continues at the offsets that the first has committed.

use futures_util::{FutureExt, StreamExt};
use kafka_troupe::Subscription;
use kafka_troupe::pull::KafkaStream;

use super::journal::Place;
use crate::support::*;

/// Reads each partition to its end, and changes the member after `half` records. With `read_committed` the members use
/// handlers and a fetch size that cuts batches (KIP-74); otherwise they pull.
pub fn read(
    cluster: &Cluster,
    topics: &[&str],
    ends: &BTreeMap<Place, i64>,
    half: usize,
    level: &str,
) -> BTreeMap<String, Vec<JavaRecord>> {
    let group = Group::without_topic(cluster, &format!("{}-{level}", cluster.broker(0).version()));
    let (handles, note) = (level == "read_committed", group.recorder("m")().0);
    let size = format!("fetch.message.max.bytes={}", if handles { 16_384 } else { 1 << 20 });
    // fetches that grow are split into chunks, also inside aborted transactions
    let grows = "troupe.fetch.adaptive.max.bytes=200000";
    let is_at_end = |status: StatusSnapshot| {
        let fetched = status.partitions.iter().filter(|it| {
            ends.iter().any(|(at, end)| *at == (&*it.topic, it.partition) && it.fetched >= *end)
        });
        fetched.count() == ends.len() && status.streams.iter().all(|stream| stream.queued_chunks == 0)
    };
    let delivered = || topics.iter().map(|topic| group.on(topic).delivered()).sum::<usize>();
    for limit in [half, usize::MAX] {
        let builder =
            group.builder("m", &[&format!("isolation.level={level}"), &size, grows, FINAL_COMMIT_ONLY]);
        let builder = topics.iter().fold(builder, |builder, topic| match handles {
            true => builder.subscription(Subscription::topic(*topic).streams(2).handle(group.recorder("m"))),
            false => builder.subscription(Subscription::topic(*topic).streams(2).pull()),
        });
        let member = builder.started();
        let pulled = topics.iter().filter(|_| !handles).flat_map(|topic| member.streams(topic));
        let mut streams = futures_util::stream::select_all(pulled);
        // the time limit applies to each step, because a long run reads for minutes
        while delivered() < limit && !is_at_end(member.status()) {
            let before = delivered();
            let pull = || {
                let ready = std::iter::from_fn(|| async { streams.next().now_or_never() }.wait().flatten());
                ready.take(limit.saturating_sub(before)).for_each(|record| note(&record.unwrap()).unwrap());
                member.status()
            };
            until_value("a record or the end", pull, |status| {
                delivered() > before || delivered() >= limit || is_at_end(status.clone())
            });
        }
        streams.iter_mut().for_each(KafkaStream::ack);
        member.leave();
    }
    let records = |topic| group.on(topic).history().deliveries.iter().map(|it| it.record.clone()).collect();
    topics.iter().map(|topic| ((*topic).to_owned(), records(topic))).collect()
}
