//! The example that works through a queue.

use std::process::Command;

use crate::examples::process::{Example, program};
use crate::share::{cluster, run_script};

#[test]
fn jobs_names_the_command_for_its_group_and_then_handles_or_dead_letters_each_job() {
    let (cluster, brokers) = (cluster(), cluster().bootstrap());
    ["jobs", "jobs.dead"].into_iter().for_each(|topic| cluster.create_topic(topic, 1, 1).unwrap());
    cluster.produce("jobs", ["300", "soon", "0"].map(Into::into)).unwrap();
    let refused = Command::new(program("jobs")).env("BROKERS", &brokers).output().unwrap();
    let error = String::from_utf8(refused.stderr).unwrap();
    run_script(cluster, error.lines().find_map(|it| it.split_once("or run ")).expect(&error).1);
    // a broker applies settings in order, and this call waits for its own
    cluster.set_group_config("workers", &[("share.isolation.level", "read_committed")]).unwrap();
    let mut example = Example::start("jobs", &[("BROKERS", &brokers)]);
    for offset in [0, 2] {
        example.wait_for_line("a job", |line| line == format!("finished jobs-0@{offset} on delivery 1"));
    }
    example.terminate();
    assert_eq!(cluster.log_end_offsets("jobs.dead").unwrap(), [1]);
}
