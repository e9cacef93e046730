//! A decode error in a batch acknowledges no record that the handler has not confirmed.

use std::num::ParseIntError;
use std::sync::atomic::AtomicU32;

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
        assert_eq!(stored.settled().await, [(60, 60, 60), (100, 39, 39)]);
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
fn a_handler_that_ignores_decode_errors_keeps_large_batches_and_its_retries() {
    run(async |cluster| {
        let good = produce_except(cluster, &(1..100).step_by(2).collect::<Vec<_>>());
        let ((stored, table), calls) = (Recorder::pair(), AtomicU32::new(0));
        let subscribed = skipping().decoder(parse).handle_batches_async(500, async move |batch| {
            let rows: Vec<_> = batch.into_iter().flatten().map(Record::into_decoded).collect();
            anyhow::ensure!(calls.fetch_add(1, SeqCst) != 1, "no disk");
            table.push(rows);
            Ok(())
        });
        let handle = start(cluster, &[], subscribed).await;
        let inserts = stored.settled().await;
        assert!(inserts.len() <= 2 && inserts.concat() == good, "{inserts:?}");
        assert_eq!(status(&handle).await.streams[0].skipped, 0);
        assert_eq!(shut_down(cluster, &handle).await, Some(100));
    });
}

#[test]
fn try_for_each_acknowledges_the_records_before_a_decode_error_of_its_closure() {
    run(async |cluster| {
        let (good, (seen, sink)) = (produce_except(cluster, &[60]), Recorder::pair());
        let subscribed = skipping().handle_batches_async(500, async move |batch| {
            batch.try_for_each(|record| {
                sink.push(record.undecoded().decode_with(&parse)?.into_decoded());
                Ok(())
            })
        });
        let handle = start(cluster, &[], subscribed).await;
        assert_eq!(seen.settled().await, good);
        assert_eq!(skipped(&handle).await, (1, 60, 1));
        handle.shutdown().await;
    });
}
