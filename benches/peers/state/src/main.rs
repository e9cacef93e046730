//! Takes `TASK BOOTSTRAP TOPIC`, and then the task's own arguments. `benches/state.rs` describes what a contender prints.
//!
//! | Task | Further arguments | Does |
//! |---|---|---|
//! | `count` | `GROUP RECORDS` | Counts the records of each key in the changelog `GROUP-changelog` |
//! | `fill` | `KEYS RECORDS` | Writes the input |
//! | `verify` | `KEYS RECORDS` | Checks the changelog of any contender |

mod counting;
mod topics;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const PARTITIONS: i32 = 8;

fn main() -> Result {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [task, bootstrap, topic, fourth, records] = &arguments[..] else {
        return Err("expected five arguments".into());
    };
    let records = records.parse()?;

    actix::System::new().block_on(async {
        match task.as_str() {
            "count" => counting::run(bootstrap, topic, fourth, records).await,
            "fill" => topics::fill(bootstrap, topic, fourth.parse()?, records).await,
            "verify" => topics::verify(bootstrap, topic, fourth.parse()?, records).await,
            _ => Err("expected count, fill or verify".into()),
        }
    })
}
