//! Takes `TASK BOOTSTRAP TOPIC`, and then the task's own arguments. `benches/state.rs` describes what a contender prints.
//!
//! | Task | Further arguments | Does |
//! |---|---|---|
//! | `count`, `lifetimes`, `timers`, `queue` | `GROUP RECORDS` | Runs that job with the changelog `GROUP-changelog` |
//! | `restore` | `GROUP RECORDS` | Restores counts with the default limit |
//! | `fill` | `KEYS RECORDS` | Writes the input |
//! | `verify-JOB` | `KEYS RECORDS` | Checks the changelog of any contender |

mod jobs;
mod topics;

use jobs::{Job, Place};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const PARTITIONS: i32 = 8;

fn main() -> Result {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [task, bootstrap, topic, fourth, records] = &arguments[..] else {
        return Err("expected five arguments".into());
    };
    let records = records.parse()?;

    let place = Place { bootstrap, topic, group: fourth };

    actix::System::new().block_on(async {
        match task.as_str() {
            "count" => place.run(Job::Count, records).await,
            "lifetimes" => place.run(Job::Lifetimes, records).await,
            "timers" => place.run(Job::Timers, records).await,
            "queue" => place.run(Job::Queue, records).await,
            "restore" => place.restore(records).await,
            "fill" => topics::fill(bootstrap, topic, fourth.parse()?, records).await,
            "verify-count" => topics::verify_counts(bootstrap, topic, fourth.parse()?, records).await,
            "verify-lifetimes" | "verify-timers" => topics::verify_writes(bootstrap, topic, records).await,
            "verify-queue" => topics::verify_queues(bootstrap, topic).await,
            _ => Err(format!("there is no task {task}").into()),
        }
    })
}
