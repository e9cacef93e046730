//! An undecodable record acknowledges no other, and ends its batch only if it must.

use std::num::ParseIntError;

use kafka_troupe::Gather;
use kafka_troupe::decoder::Decoder;
use kafka_troupe::error::DecodeError;

use crate::harness::*;

type Rows<T, E> = fn(&RecordBatch<T>) -> Result<Vec<i64>, E>;

fn parse(record: &Record) -> Result<i64, ParseIntError> {
    record.text().parse()
}

/// Retries other errors and then stops, so that only an error that counts as a decode error skips a record.
fn skipping() -> Subscription {
    topic().on_failure(retry(2).undecodable(Then::Skip))
}

/// Produces 100 records in batches of 25, whose values are their offsets. Returns the values that are not `bad`.
fn produce_except(cluster: &TestCluster, bad: &[i64]) -> Vec<i64> {
    let value = |offset: i64| if bad.contains(&offset) { "x".to_owned() } else { offset.to_string() };
    for values in (0..100).map(value).collect::<Vec<_>>().chunks(25) {
        produce_batch(cluster, &values.iter().map(String::as_str).collect::<Vec<_>>());
    }
    (0..100).filter(|offset| !bad.contains(offset)).collect()
}

/// Checks that a handler which returns the rows to store gets each good record stored once.
fn stores_the_good_rows<D: Decoder + Copy, E: Into<HandlerError> + 'static>(
    decoder: D,
    rows: Rows<D::Output, E>,
) {
    for bad in [&[60][..], &[0, 1, 50, 52, 99]] {
        run_timed(async |cluster| {
            let (good, (stored, table)) = (produce_except(cluster, bad), Recorder::pair());
            let subscribed = skipping().decoder(decoder).handle_batches_async(500, async move |batch| {
                // longer than a turn
                sleep(millis(150)).await;
                rows(&batch)?.into_iter().for_each(|row| table.push(row));
                Ok::<_, E>(())
            });
            let handle = start(cluster, &[], subscribed).await;
            assert_eq!(stored.settled().await, good);
            assert_eq!(skipped(&handle).await, (bad.len() as u64, bad[bad.len() - 1], 1));
            assert_eq!(status(&handle).await.partitions[0].records, good.len() as u64);
            assert_eq!(shut_down(cluster, &handle).await, Some(100));
        });
    }
}

fn collect<E: From<DecodeError>>(batch: &RecordBatch<i64>) -> Result<Vec<i64>, E> {
    batch.iter().map(|record| Ok(record?.into_decoded())).collect()
}

fn decode_itself<E: From<DecodeError>>(batch: &RecordBatch) -> Result<Vec<i64>, E> {
    batch.records().map(|record| Ok(record.decode_with(&parse)?.into_decoded())).collect()
}

#[test]
fn the_rows_around_an_undecodable_record_are_stored() {
    stores_the_good_rows(parse, collect::<HandlerError>);
    stores_the_good_rows(parse, |batch| {
        let mut rows = Vec::with_capacity(batch.len());
        batch.try_for_each(|record| {
            rows.push(*record.decoded());
            Ok(())
        })?;
        Ok::<_, HandlerError>(rows)
    });
}

#[test]
fn the_error_type_changes_nothing() {
    stores_the_good_rows(parse, collect::<anyhow::Error>);
    stores_the_good_rows(parse, |batch| collect::<DecodeError>(batch).map_err(|_| "a bad row"));
}

#[test]
fn a_handler_that_decodes_records_itself_loses_no_rows() {
    let bytes = |_: &Record| Ok::<_, DecodeError>(());
    stores_the_good_rows(bytes, decode_itself::<HandlerError>);
    stores_the_good_rows(bytes, decode_itself::<anyhow::Error>);
    stores_the_good_rows(parse.as_value(), |batch| {
        batch.iter().map(|record| Ok(record?.into_decoded()?)).collect::<anyhow::Result<_>>()
    });
}

#[test]
fn a_wrapped_decode_error_of_a_single_record_is_not_retried() {
    run(async |cluster| {
        produce_batch(cluster, &["0", "x"]);
        let subscribed =
            skipping().handle_async(async |record| anyhow::Ok(record.decode_with(&parse).map(drop)?));
        let handle = start(cluster, &[], subscribed).await;
        sleep(secs(15)).await;
        assert_eq!(skipped(&handle).await, (1, 1, 1));
        handle.shutdown().await;
    });
}

/// A handler may store `next_offset` with its rows, and ask for it before it iterates.
#[test]
fn the_length_and_the_next_offset_describe_the_records_that_a_batch_yields() {
    run(async |cluster| {
        produce_except(cluster, &[60]);
        let (stored, table) = Recorder::pair();
        let subscribed = skipping().decoder(parse).handle_batches_async(500, async move |batch| {
            table.push((batch.next_offset(), batch.len(), collect::<HandlerError>(&batch)?.len()));
            HandlerResult::Ok(())
        });
        let handle = start(cluster, &[], subscribed).await;
        assert_eq!(stored.settled().await, [(100, 99, 99)]);
        handle.shutdown().await;
    });
}

#[test]
fn rows_that_cannot_be_stored_are_not_acknowledged() {
    run(async |cluster| {
        produce_except(cluster, &[60]);
        let subscribed = skipping().decoder(parse).handle_batches_async(500, async |batch| {
            collect::<HandlerError>(&batch)?;
            HandlerResult::Err("no disk".into())
        });
        let handle = start(cluster, &[], subscribed).await;
        sleep(secs(15)).await;
        let halted = halted(&handle).await;
        assert_eq!((halted.offset, halted.attempts), (0, 3));
        assert_eq!(shut_down(cluster, &handle).await, Some(0));
    });
}

#[test]
fn a_decode_error_of_the_closure_of_try_for_each_skips_only_its_record() {
    stores_the_good_rows(
        |_: &Record| Ok::<_, DecodeError>(()),
        |batch| {
            let mut rows = Vec::new();
            batch.try_for_each(|record| {
                rows.push(record.undecoded().decode_with(&parse)?.into_decoded());
                Ok(())
            })?;
            Ok::<_, HandlerError>(rows)
        },
    );
}

const BATCH_WAYS: [Way; 2] = [Way::Batches, Way::GatheredClosure];

/// One call of a handler.
#[derive(Clone, Debug, PartialEq)]
struct Write {
    rows: Vec<i64>,
    /// How many dead letters were stored at that time.
    letters: usize,
}

/// Subscribes with batches of up to 500 records, and returns their writes.
fn writing(cluster: &TestCluster, way: Way, policy: FailurePolicy) -> (Subscribed, Recorder<Write>) {
    eprintln!("way: {way:?}");
    cluster.create_topic(DEAD, 1);
    let (writes, sink) = Recorder::pair();
    let brokers = cluster.brokers().clone();
    let write = move |rows| {
        let letters = brokers.records(&TopicPartition::new(DEAD, 0)).unwrap().len();
        sink.push(Write { rows, letters });
        anyhow::Ok(())
    };

    let subscription = topic().on_failure(policy).decoder(parse);
    let subscribed = if way == Way::Batches {
        subscription.handle_batches_async(500, async move |batch| write(collect::<DecodeError>(&batch)?))
    } else {
        subscription.handle_gathered_async(Gather::records(500), async move |batch| {
            write(batch.into_iter().map(Record::into_decoded).collect())
        })
    };
    (subscribed, writes)
}

fn lettering() -> FailurePolicy {
    retry(2).undecodable(Then::DeadLetter(DEAD.into()))
}

fn rows_of(writes: Vec<Write>) -> Vec<Vec<i64>> {
    writes.into_iter().map(|write| write.rows).collect()
}

#[test]
fn records_that_are_given_up_at_once_leave_one_write_which_follows_their_letters() {
    const BAD: [i64; 6] = [0, 1, 24, 50, 52, 99];

    for way in BATCH_WAYS {
        for (policy, stored_letters) in [(retry(2).undecodable(Then::Skip), &[][..]), (lettering(), &BAD)] {
            run(async |cluster| {
                let rows = produce_except(cluster, &BAD);
                let (subscribed, writes) = writing(cluster, way, policy);
                let handle = start(cluster, &[], subscribed).await;

                assert_eq!(writes.settled().await, [Write { rows, letters: stored_letters.len() }]);
                assert_eq!(letters(cluster), stored_letters);
                assert_eq!(shut_down(cluster, &handle).await, Some(100));
            });
        }
    }
}

#[test]
fn with_exactly_once_only_stored_offsets_end_a_batch_at_a_dead_letter() {
    for way in BATCH_WAYS {
        for stores_offsets in [false, true] {
            on_brokers(async |cluster| {
                let good = produce_except(cluster, &[60]);
                let (subscribed, writes) = writing(cluster, way, lettering());
                let member = builder(cluster, "a", &[EXACTLY_ONCE]).subscription(subscribed);
                let member = if stores_offsets { member.stores_offsets() } else { member };
                let handle = member.start().await.unwrap();

                let expected = if stores_offsets { vec![&good[..60], &good[60..]] } else { vec![&good[..]] };
                assert_eq!(rows_of(writes.settled().await), expected);
                assert_eq!(letters(cluster), [60]);
                assert_eq!(shut_down(cluster, &handle).await, Some(100));
            });
        }
    }
}

#[test]
fn the_records_before_one_that_exceeds_the_limit_of_the_policy_are_stored() {
    for way in BATCH_WAYS {
        run(async |cluster| {
            let good = produce_except(cluster, &[10, 20, 30]);
            let policy = retry(2).undecodable(Then::Skip).give_up_at_most(2, 100);
            let (subscribed, writes) = writing(cluster, way, policy);
            let handle = start(cluster, &[], subscribed).await;

            assert_eq!(rows_of(writes.settled().await), [&good[..28]]);
            assert_eq!(halted(&handle).await.offset, 30);
            assert_eq!(shut_down(cluster, &handle).await, Some(30));
        });
    }
}

#[test]
fn a_letter_that_cannot_be_stored_holds_up_only_its_partition() {
    for way in BATCH_WAYS {
        run(async |cluster| {
            cluster.create_topic("orders", 2);
            produce_batch(cluster, &["0", "x", "2"]);
            produce_to(cluster, 1, &["100"]);
            let (subscribed, writes) = writing(cluster, way, lettering());
            cluster.brokers().refuse_produce(DEAD, Some(ErrorCode::NotEnoughReplicas));
            let handle = start(cluster, &[QUICK_COMMIT], subscribed).await;

            let rows = rows_of(writes.settled().await).concat();
            assert!(rows.contains(&100) && !rows.contains(&2), "{rows:?}");
            assert!(committed(cluster, 0) <= Some(1));

            cluster.brokers().refuse_produce(DEAD, None);
            group(cluster).until_handled("orders").await;
            let mut rows = rows_of(writes.all()).concat();
            rows.sort_unstable();
            assert_eq!((rows, letters(cluster)), (vec![0, 2, 100], vec![1]));
            assert_eq!(shut_down(cluster, &handle).await, Some(3));
        });
    }
}
