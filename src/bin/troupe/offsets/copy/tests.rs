use std::cell::RefCell;

use kafka_troupe_actors::zk_session::{ZkCall, ZkError};

use super::*;

fn offsets() -> Vec<(TopicPartition, i64)> {
    (0..4).map(|partition| (TopicPartition::new("t", partition), 5)).collect()
}

/// Copies four offsets, of which the second fails with `error`. Also returns the partitions that were attempted.
async fn copied(error: AdminError) -> (Vec<i32>, Changes) {
    let tried = RefCell::new(Vec::new());
    let all = offsets();
    let outcomes = to_zookeeper(&all, async |key: TopicPartition, _| {
        tried.borrow_mut().push(key.partition);
        if key.partition == 1 { Err(error.clone()) } else { Ok(()) }
    });
    let outcomes = outcomes.await;
    let row = |(key, offset)| OffsetRow { new_offset: Some(offset), ..OffsetRow::new("g", &key, None) };
    let rows = offsets().into_iter().map(row);
    let mut copied = Changes { rows: rows.collect(), problems: Vec::new(), failure: None };
    note(&mut copied, outcomes);
    (tried.into_inner(), copied)
}

#[actix::test]
async fn writing_stops_after_a_connection_loss() {
    let away = ZkError::ConnectionLoss(ZkCall::new("set", "/consumers/g/offsets/t/1"));
    let (tried, copied) = copied(away.into()).await;
    assert_eq!(tried, [0, 1]);
    assert!(copied.failure.is_some() && copied.problems.len() == 3, "{:?}", copied.problems);
    let set: Vec<_> = copied.rows.iter().map(|row| row.new_offset).collect();
    assert_eq!(set, [Some(5), None, None, None]);
}

#[actix::test]
async fn a_version_conflict_does_not_stop_the_other_writes() {
    let changed = AdminError::Changed { group: "g".to_owned(), key: TopicPartition::new("t", 1) };
    let (tried, copied) = copied(changed).await;
    assert_eq!(tried, [0, 1, 2, 3]);
    assert!(copied.failure.is_none() && copied.problems.len() == 1, "{:?}", copied.problems);
}

#[test]
fn writes_to_zookeeper_are_pipelined() {
    pipeline::tests::assert_pipelined(async |admin| {
        let offsets: Vec<_> = (0..300).map(|number| (TopicPartition::new("t", number), 5)).collect();
        to_zookeeper(&offsets, async |key, offset| admin.set_offset("new", &key, offset, None).await).await;
        assert_eq!(admin.offsets("new").await.unwrap().len(), 300);
    });
}
