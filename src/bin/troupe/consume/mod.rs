//! `troupe consume`: the console consumer.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`args`] | The command line |
//! | [`settings`] | Merges consumer properties from files and flags |
//! | [`grouped`] | Consumes as a member, in a group or with `troupe.coordination=none` |
//! | [`group`] | Prepares and deletes the group |
//! | [`kafka_offsets`] | Checks and deletes the group's offsets in Kafka |
//! | [`simple`] | Consumes fixed partitions without a member |
//! | [`decoder`] | Decodes keys and values |
//! | [`printing`] | Prints records with a [`formatter`] until a limit is reached |

mod args;
mod decoder;
mod formatter;
mod group;
mod grouped;
mod kafka_offsets;
mod printing;
mod settings;
mod simple;

pub use args::Args;

use crate::exit::{Failure, Outcome};
use crate::output::Output;
use crate::shutdown_signals::ShutdownSignals;
use printing::Printing;
use settings::Settings;

/// Consumes until a limit is reached or a signal arrives.
pub async fn run(mut args: Args, output: Output) -> Outcome {
    if output == Output::Json {
        args.formatter.get_or_insert_with(|| "json".to_owned());
    }
    // install the handlers first, so that no signal is lost
    let signals = ShutdownSignals::new()?;
    let (mut formatter, rest) = formatter::chosen(&args).map_err(Failure::usage)?;
    let settings = Settings::gather(&args, rest)?;
    formatter.connect(&settings)?;
    let printing = Printing::new(formatter, &args, output);
    let is_simple = match settings.has_no_coordination() {
        true if args.group.is_some() || args.delete_consumer_offsets => {
            return Err(Failure::usage(
                "troupe.coordination=none has no group; remove it, or remove --group and --delete-consumer-offsets",
            ));
        }
        true => args.simple.no_wait_at_logend,
        false => args.group.is_none() && settings.is_groupless(),
    };
    if is_simple || args.simple.partition.is_some() {
        Box::pin(simple::run(&args, &settings, printing, signals)).await
    } else {
        Box::pin(grouped::run(&args, &settings, printing, signals)).await
    }
}
