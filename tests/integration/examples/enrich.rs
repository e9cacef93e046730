//! The example that joins a stream with a table.

use crate::examples::process::{Example, cluster};
use crate::support::*;

#[test]
fn enrich_joins_the_samples_as_a_job_and_follows_new_prices_as_a_service() {
    cluster();
    let brokers = Cluster::shared(V3_9_1);
    let start = |job| Example::start("enrich", &[("BROKERS", &brokers.bootstrap()), ("JOB", job)]);
    let printed = BTreeSet::from_iter(start("1").succeeds());
    assert_eq!(
        Vec::from_iter(printed),
        ["1 x plum: not for sale", "2 x apple: 70 cents", "3 x pear: 150 cents"]
    );

    let mut service = start("0");
    for (article, receipt) in [("fig", "2 x fig: 18 cents"), ("lime", "2 x lime: 18 cents")] {
        for (topic, value) in [("prices", "9"), ("purchases", "2")] {
            brokers
                .produce(topic, [ProduceRecord { key: Some(article.into()), ..ProduceRecord::value(value) }])
                .unwrap();
        }
        service.wait_for_line(receipt, |line| line == receipt);
    }
    assert_eq!(service.lines().len(), 2, "the job has committed its purchases");
    until_value("all receipts", || brokers.log_end_offsets("receipts").unwrap(), |ends| *ends == [5]);

    // the dead member keeps its partitions for a session, so the next job is still waiting for them
    service.kill();
    assert_eq!(start("1").interrupt(), Some(1), "an interrupted job is no success");
}
