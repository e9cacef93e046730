//! How long the leader of a broker-coordinated group takes to assign 10,000 partitions to 100 members.
//!
//! ```text
//! cargo bench --bench assign
//! ```

use kafka_troupe::proto::config::Assignor;
use kafka_troupe::proto::group::broker_assignor::{Subscriber, assign};
use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::hint::black_box;
use std::sync::Arc;
use std::time::Instant;

const PARTITIONS: usize = 10_000;
const MEMBERS: usize = 100;
const RUNS: usize = 7;

type Counts = BTreeMap<Arc<str>, i32>;

fn main() {
    if !std::env::args().any(|argument| argument == "--bench") {
        println!("nothing to test: this is run by `cargo bench --bench assign`");
        return;
    }
    println!(
        "| subscriptions | topics | range | round-robin | sticky, fresh | 1 joins | 50 join | 99 join |"
    );
    println!("|---|---|---|---|---|---|---|---|");
    let random = BuildHasherDefault::<DefaultHasher>::default();
    row("equal", 1, |_, _| true);
    for topics in [100, 1000] {
        row("equal", topics, |_, _| true);
        row("random half", topics, |member, topic| random.hash_one((member, topic)) & 1 == 0);
        row("nested", topics, |member, topic| topic % MEMBERS >= member);
    }
}

fn row(name: &str, topics: usize, subscribes: impl Fn(usize, usize) -> bool) {
    let topic = |index| Arc::from(format!("topic-{index}"));
    let counts: Counts = (0..topics).map(|index| (topic(index), (PARTITIONS / topics) as i32)).collect();
    let fresh = Vec::from_iter((0..MEMBERS).map(|member| Subscriber {
        id: format!("member-{member}").into(),
        topics: (0..topics).filter(|&index| subscribes(member, index)).map(topic).collect(),
        ..Subscriber::default()
    }));
    print!("| {name} | {topics} |");
    for assignor in [Assignor::Range, Assignor::RoundRobin, Assignor::CooperativeSticky] {
        print!(" {:.1} |", median_ms(assignor, &fresh, &counts));
    }
    for joining in [1, 50, 99] {
        let mut before = assign(Assignor::CooperativeSticky, &fresh[..MEMBERS - joining], &counts);
        let mut members = fresh.clone();
        for member in &mut members {
            member.owned = before.remove(&member.id).unwrap_or_default();
        }
        print!(" {:.1} |", median_ms(Assignor::CooperativeSticky, &members, &counts));
    }
    println!();
}

fn median_ms(assignor: Assignor, members: &[Subscriber], counts: &Counts) -> f64 {
    let mut times = [(); RUNS].map(|()| {
        let began = Instant::now();
        black_box(assign(assignor, black_box(members), counts));
        began.elapsed()
    });
    times.sort();
    times[RUNS / 2].as_secs_f64() * 1e3
}
