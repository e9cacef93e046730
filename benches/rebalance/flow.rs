//! Determines the reader of each partition from the members' output alone.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::Result;
use crate::group::LIMIT;
use crate::member::{Member, now};

/// The index of the member that reads each partition.
pub type Readers = BTreeMap<i32, usize>;

/// Waits until the members read equal shares and have caught up, with the same readers twice in a row.
pub fn settle(members: &mut [Member], partitions: usize) -> Result<Readers> {
    let (begun, mut since, mut previous) = (Instant::now(), now(), Readers::new());
    while begun.elapsed() < LIMIT {
        sleep(Duration::from_millis(400));
        let mut readers = Readers::new();
        for (index, member) in members.iter_mut().enumerate() {
            if member.process.ended()?.is_some() {
                return Err("a member has exited; run with --log warn".into());
            }
            let delivered = member.delivered();
            let recent = delivered.iter().rev().take_while(|it| it.at >= since);
            readers.extend(recent.filter(|it| it.produced >= since).map(|it| (it.partition, index)));
        }
        if readers.len() == partitions {
            let even = partitions / members.len()..=partitions.div_ceil(members.len());
            let share = |index| readers.values().filter(|reader| **reader == index).count();
            if readers == previous && (0..members.len()).all(|index| even.contains(&share(index))) {
                return Ok(readers);
            }
            (since, previous) = (now(), readers);
        }
    }
    Err(format!("the group has not settled in {LIMIT:?}; the last complete set of readers: {previous:?}")
        .into())
}

/// The longest time in microseconds from production to delivery, among the deliveries from `since` on.
pub fn longest_wait(members: &[Member], since: i64) -> i64 {
    let longest = |member: &Member| {
        member.delivered().iter().rev().take_while(|it| it.at >= since).map(|it| it.at - it.produced).max()
    };
    members.iter().filter_map(longest).max().unwrap_or_default()
}
