//! Takes `TASK BOOTSTRAP TOPIC`, and then the task's own arguments. `benches/state/main.rs` describes what a contender prints.
//!
//! | Task | Further arguments | Does |
//! |---|---|---|
//! | `count`, `lifetimes`, `timers`, `queue`, `orders`, `keep`, `deduplicate` | `GROUP RECORDS [FOLDER CACHE_MIB]` | Runs that job with the changelog `GROUP-changelog` |
//! | `joined-JOB` | `GROUP RECORDS` | Runs it behind a handler that forwards |
//! | `delay` | `GROUP RECORDS` | Writes records, and reads them with a delay |
//! | `restore` | `GROUP RECORDS` | Restores counts with the default limit |
//! | `fill` | `KEYS RECORDS` | Writes the input |
//! | `verify-JOB` | `KEYS RECORDS` | Checks the changelog of any contender |

mod delay;
mod jobs;
mod topics;

use jobs::{Disk, Job, Place};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const PARTITIONS: i32 = 8;

fn main() -> Result {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [task, bootstrap, topic, fourth, records, disk @ ..] = &arguments[..] else {
        return Err("expected at least five arguments".into());
    };
    let disk = match disk {
        [folder, cache_mib] => Some(Disk { folder, cache_bytes: cache_mib.parse::<usize>()? << 20 }),
        _ => None,
    };
    let records = records.parse()?;

    let joined_job = task.strip_prefix("joined-");
    let place = Place { bootstrap, topic, group: fourth, is_joined: joined_job.is_some(), disk };

    actix::System::new().block_on(async {
        match joined_job.unwrap_or(task) {
            "count" => place.run(Job::Count, records).await,
            "lifetimes" => place.run(Job::Lifetimes, records).await,
            "timers" => place.run(Job::Timers, records).await,
            "queue" => place.run(Job::Queue, records).await,
            "orders" => place.run(Job::Orders, records).await,
            "keep" => place.run(Job::Keep, records).await,
            "deduplicate" => place.run(Job::Deduplicate, records).await,
            "delay" => delay::run(&place, records).await,
            "restore" => place.restore(records).await,
            "fill" => topics::fill(bootstrap, topic, fourth.parse()?, records).await,
            "verify-count" => topics::verify_counts(bootstrap, topic, fourth.parse()?, records).await,
            "verify-lifetimes" | "verify-timers" => topics::verify_writes(bootstrap, topic, records).await,
            "verify-orders" => topics::verify_writes(bootstrap, topic, 2 * records).await,
            "verify-deduplicate" => topics::verify_unique(bootstrap, topic, fourth.parse()?).await,
            "verify-queue" => topics::verify_queues(bootstrap, topic).await,
            _ => Err(format!("there is no task {task}").into()),
        }
    })
}
