//! The example that only writes.

use crate::examples::process::{Example, cluster};

#[test]
fn produce_stores_its_records_before_it_exits() {
    let cluster = cluster();
    let lines = Example::start("produce", &[("BROKERS", cluster.bootstrap())]).succeeds();
    assert_eq!(lines[1..], ["stored all greetings"]);
    let ends = cluster.client().unwrap().log_end_offsets("greetings").unwrap();
    assert_eq!(ends.iter().sum::<i64>(), 1_001);
}
