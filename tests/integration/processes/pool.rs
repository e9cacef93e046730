//! Handlers that share a connection pool with `main`.

use super::*;

const NOTHING_LEFT: &str = "left threads [] sockets 0";
/// The pool's connections vary, each with two sockets in the process.
const POOL_SOCKETS: usize = 6;

/// The threads and the descriptors in a line of the process.
fn in_use(line: &str) -> Option<[usize; 2]> {
    let (threads, descriptors) = line.strip_prefix("in use ")?.split_once(' ')?;
    Some([threads.parse().ok()?, descriptors.parse().ok()?])
}

fn members_collect_nothing(how: &str, limit: Duration) {
    let mut process = start(how, how);
    process.wait_within(limit);

    let counts = Vec::from_iter(process.lines().iter().filter_map(|line| in_use(line)));
    let [[threads, descriptors], [last_threads, last_descriptors]] = counts[..] else { panic!("{counts:?}") };
    println!("threads and descriptors: {counts:?}");

    assert!(last_threads <= threads && last_descriptors <= descriptors + POOL_SOCKETS, "{counts:?}");
    assert_eq!(process.last_line(), NOTHING_LEFT);
}

#[test]
fn a_pool_outlasts_the_members_whose_actors_and_closures_have_filled_it() {
    for how in ["pool-10-members", "pool-10-members-shared"] {
        members_collect_nothing(how, troupe_cluster::PATIENCE);
    }
}

#[test]
fn a_runtime_that_is_still_blocked_holds_up_neither_the_next_member_nor_the_end_of_main() {
    let mut process = start("blocked-runtimes", "blocked-runtimes");
    process.wait();
    assert!(process.has("handled by the third member"));
}

#[test]
#[ignore = "long run: more sizes"]
fn a_thousand_members_collect_no_threads_or_sockets() {
    members_collect_nothing("pool-1000-members", Duration::from_secs(900));
}

#[test]
fn a_blocked_stream_delays_no_other_user_of_its_connections() {
    let mut process = start("pool-blocked", "pool-blocked");
    process.wait();
    assert!(process.has("queried"));
}

#[test]
fn calls_that_are_cut_off_are_dropped_inside_a_runtime() {
    for how in ["pool-cut-off", "pool-cut-off-shared"] {
        let mut process = start(how, how);
        process.wait();

        assert!(process.has_start_of("ended the member did not end cleanly"), "{how}");
        assert_eq!(process.last_line(), NOTHING_LEFT);
    }
}

#[test]
fn a_member_whose_handler_has_lost_its_arbiter_ends_with_an_error() {
    let mut process = start("handler-arbiter", "handler-arbiter");
    process.wait();
    assert!(process.has_start_of("ended the member did not end cleanly: the arbiter of the handler"));
}
