//! A member that lives long stops growing, however its group, its sessions and its topics change.
//!
//! A counting allocator measures the whole process, so a leak shows even if the member no longer owns it. The
//! servers in memory and the test are counted too, so each [round](churn) removes what it has added to them.

mod application;
mod churn;
mod page;

use std::io;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use kafka_troupe::testkit;
use peak_alloc::PeakAlloc;
use tokio::time::{Instant, sleep_until};
use troupe_ways::Group;

use churn::{Churn, TOPICS_PER_ROUND};

#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;
/// Serialises the tests, because all threads share the counter.
static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());

/// The rounds that fill every bounded history. The last to fill is the dashboard's, with 300 joins and
/// departures.
const FILLING_ROUNDS: usize = 160;
/// The rounds from which one size is taken.
const WINDOW: usize = 20;
/// By how many bytes two sizes may differ without a leak, however far apart they are.
const TOLERANCE: usize = 8 << 10;

/// How long a member lives.
#[derive(Clone, Copy)]
struct Life {
    rounds: usize,
    /// The time from the start of one round to the start of the next.
    period: Duration,
    /// The time between two changes of a round.
    step: Duration,
    pages: Pages,
}

#[derive(Clone, Copy)]
enum Pages {
    /// Each round opens a page for one sample. A sample costs much more CPU time while a page is open.
    Brief,
    /// Another page is open from the start to the end.
    OneStaysOpen,
}

const AN_HOUR: Life =
    Life { rounds: 240, period: Duration::from_secs(15), step: Duration::from_secs(2), pages: Pages::Brief };
const TWO_DAYS: Life = Life {
    rounds: 576,
    period: Duration::from_secs(300),
    step: Duration::from_secs(20),
    pages: Pages::Brief,
};

#[test]
fn a_member_stops_growing() {
    assert_plateau(Group::ZooKeeper, AN_HOUR);
}

#[test]
#[ignore = "long run: more groups"]
fn a_member_stops_growing_in_more_groups() {
    for group in Group::ALL {
        match group {
            Group::Eager | Group::Cooperative | Group::Consumer | Group::Bridge => {
                assert_plateau(group, AN_HOUR);
            }
            // The default run has it.
            Group::ZooKeeper => {}
            // A static member keeps its partitions when it leaves, and the other two kinds have no owners.
            Group::Static | Group::Share | Group::None => {}
        }
    }
}

#[test]
#[ignore = "long run: more sizes"]
fn a_member_stops_growing_while_a_page_stays_open() {
    assert_plateau(Group::Cooperative, Life { pages: Pages::OneStaysOpen, ..AN_HOUR });
}

#[test]
#[ignore = "long run: more sizes"]
fn two_days_in_a_zookeeper_group() {
    assert_plateau(Group::ZooKeeper, TWO_DAYS);
}

#[test]
#[ignore = "long run: more sizes"]
fn two_days_in_a_classic_group() {
    assert_plateau(Group::Cooperative, TWO_DAYS);
}

#[test]
#[ignore = "long run: more sizes"]
fn two_days_in_a_consumer_group() {
    assert_plateau(Group::Consumer, TWO_DAYS);
}

/// Compares the size at the end of a life with the size when the histories have just filled.
fn assert_plateau(group: Group, life: Life) {
    let _alone = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);

    // Without a subscriber, a span that never ends would take no memory.
    let subscriber = tracing_subscriber::fmt().with_writer(io::sink).finish();
    let _logging = tracing::subscriber::set_default(subscriber);

    let sizes = testkit::run(live_bytes_after_each_round(group, life));
    let of_windows = Vec::from_iter(sizes.chunks(WINDOW).map(smallest));
    println!("{group:?}: live bytes every {WINDOW} rounds: {of_windows:?}");

    let when_filled = smallest(&sizes[FILLING_ROUNDS..][..WINDOW]);
    let at_the_end = smallest(&sizes[life.rounds - WINDOW..]);
    let topics = (life.rounds - WINDOW - FILLING_ROUNDS) * TOPICS_PER_ROUND;
    assert!(
        at_the_end <= when_filled + TOLERANCE,
        "{group:?}: grew from {when_filled} to {at_the_end} bytes while {topics} topics came and went"
    );
}

async fn live_bytes_after_each_round(group: Group, life: Life) -> Vec<usize> {
    let mut sizes = Vec::with_capacity(life.rounds);
    let before = MEMORY.current_usage();
    let churn = Churn::start(group, life.step).await;

    let _lasting_page = match life.pages {
        Pages::Brief => None,
        Pages::OneStaysOpen => Some(churn.open_page().await),
    };

    for round in 0..life.rounds {
        let next_round = Instant::now() + life.period;
        churn.run_round(round).await;
        sleep_until(next_round).await;

        sizes.push(MEMORY.current_usage() - before);
    }

    churn.assert_everything_happened(life.rounds).await;
    sizes
}

/// The size without the requests and the samples that happen to be in flight.
fn smallest(sizes: &[usize]) -> usize {
    *sizes.iter().min().expect("a window has rounds")
}
