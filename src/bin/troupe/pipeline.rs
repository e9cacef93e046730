//! Runs many ZooKeeper operations at once, so that a distant ensemble does not cost a round trip for each.

use std::cell::Cell;

use futures_util::stream::{self, Stream, StreamExt};
use kafka_troupe::admin::AdminError;

/// Operations in flight at once: as many as a `ZooKeeperAdmin` sends without queueing.
const WINDOW: usize = 32;

/// Runs the operations concurrently, and yields their results in order.
pub fn run<F: Future>(operations: impl IntoIterator<Item = F>) -> impl Stream<Item = F::Output> {
    stream::iter(operations).buffered(WINDOW)
}

/// Runs the writes concurrently, and starts no more after an error that `is_fatal`. Writes in flight are
/// awaited, so that their outcomes are known. The results are in order, with `None` for each write that was
/// not started.
pub async fn write<F: Future<Output = Result<(), AdminError>>>(
    writes: impl IntoIterator<Item = F>,
    is_fatal: impl Fn(&AdminError) -> bool,
) -> Vec<Option<Result<(), AdminError>>> {
    let stopped = Cell::new(false);
    let guarded = writes.into_iter().map(async |write| {
        if stopped.get() {
            return None;
        }

        let result = write.await;
        if !stopped.get() && result.as_ref().is_err_and(&is_fatal) {
            stopped.set(true);
        }
        Some(result)
    });

    run(guarded).collect().await
}

#[cfg(test)]
pub mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use kafka_troupe::TopicPartition;
    use kafka_troupe::admin::ZooKeeperAdmin;
    use kafka_troupe_actors::testkit::MemoryZooKeeper;
    use kafka_troupe_actors::testkit::clock::on_paused_clock;
    use tokio::time::Instant;

    use super::*;

    const ROUND_TRIP: Duration = Duration::from_millis(50);

    /// Asserts that `work` takes fewer than 120 round trips to a ZooKeeper whose 300 groups, `g0` to `g299`, each have
    /// offset 1 for `t-0`.
    pub fn assert_pipelined(work: impl AsyncFnOnce(&ZooKeeperAdmin) + 'static) {
        on_paused_clock(async move {
            let zookeeper = MemoryZooKeeper::default();
            (0..300).for_each(|group| zookeeper.put(&format!("/consumers/g{group}/offsets/t/0"), b"1"));
            zookeeper.set_pace(Arc::new(|| ROUND_TRIP / 2));
            let admin = ZooKeeperAdmin::over(&zookeeper, "memory".parse().unwrap(), Duration::from_secs(6));
            let (admin, began) = (admin.await.unwrap(), Instant::now());
            work(&admin).await;
            let round_trips = began.elapsed().as_millis() / ROUND_TRIP.as_millis();
            assert!(round_trips < 120, "{round_trips} round trips");
        });
    }

    #[test]
    fn after_a_failure_no_write_starts_and_those_in_flight_are_accounted_for() {
        assert_pipelined(async |admin| {
            let writes = (0..300).map(async |number| {
                let version = (number == 200).then_some(7);
                admin.set_offset("new", &TopicPartition::new("t", number), 5, version).await
            });
            let results = write(writes, |_| true).await;
            assert!(matches!(results[200], Some(Err(AdminError::Changed { .. }))));
            assert!(results[200 + WINDOW..].iter().all(Option::is_none));
            let reported = (0..).zip(results).filter(|(_, it)| *it == Some(Ok(()))).map(|(number, _)| number);
            let stored = admin.offsets("new").await.unwrap().into_iter().map(|node| node.key.partition);
            assert_eq!(reported.collect::<Vec<_>>(), stored.collect::<Vec<_>>());
        });
    }
}
