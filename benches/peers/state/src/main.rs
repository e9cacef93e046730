//! Takes `TASK BOOTSTRAP TOPIC`, and then the task's own arguments. `benches/state.rs` describes what a contender prints.
//!
//! | Task | Further arguments | Does |
//! |---|---|---|
//! | `count`, `lifetimes`, `timers`, `queue`, `orders` | `GROUP RECORDS` | Runs that job with the changelog `GROUP-changelog` |
//! | `joined-JOB` | `GROUP RECORDS` | Runs it behind a handler that forwards |
//! | `delay` | `GROUP RECORDS` | Writes records, and reads them with a delay |
//! | `restore` | `GROUP RECORDS` | Restores counts with the default limit |
//! | `fill` | `KEYS RECORDS` | Writes the input |
//! | `verify-JOB` | `KEYS RECORDS` | Checks the changelog of any contender |

mod delay;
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

    let joined_job = task.strip_prefix("joined-");
    let place = Place { bootstrap, topic, group: fourth, is_joined: joined_job.is_some() };

    actix::System::new().block_on(async {
        match joined_job.unwrap_or(task) {
            "count" => place.run(Job::Count, records).await,
            "lifetimes" => place.run(Job::Lifetimes, records).await,
            "timers" => place.run(Job::Timers, records).await,
            "queue" => place.run(Job::Queue, records).await,
            "orders" => place.run(Job::Orders, records).await,
            "delay" => delay::run(&place, records).await,
            "restore" => place.restore(records).await,
            "fill" => topics::fill(bootstrap, topic, fourth.parse()?, records).await,
            "verify-count" => topics::verify_counts(bootstrap, topic, fourth.parse()?, records).await,
            "verify-lifetimes" | "verify-timers" => topics::verify_writes(bootstrap, topic, records).await,
            "verify-orders" => topics::verify_writes(bootstrap, topic, 2 * records).await,
            "verify-queue" => topics::verify_queues(bootstrap, topic).await,
            _ => Err(format!("there is no task {task}").into()),
        }
    })
}
