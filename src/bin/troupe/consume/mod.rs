//! `troupe consume`: the console consumer.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`args`] | The command line |
//! | [`settings`] | Merges consumer properties from files and flags |
//! | [`member`] | Consumes as a member, in a group or with `troupe.coordination=none` |
//! | [`group`] | Prepares and deletes the group |
//! | [`kafka_offsets`] | Checks and deletes the group's offsets in Kafka |
//! | [`simple`] | Consumes fixed partitions without a member |
//! | [`last_records`] | Finds the start of `--offset latest-N` |
//! | [`decoder`] | Decodes keys and values |
//! | [`printing`] | Prints records with a [`formatter`] until a limit is reached |

mod args;
mod decoder;
mod formatter;
mod group;
mod kafka_offsets;
mod last_records;
mod member;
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

    // The handlers are installed first, so that no signal is lost.
    let signals = ShutdownSignals::new()?;

    let (mut formatter, other_properties) = formatter::chosen(&args).map_err(Failure::usage)?;
    let settings = Settings::gather(&args, other_properties)?;
    formatter.connect(&settings)?;
    let printing = Printing::new(formatter, &args, output);

    match mode(&args, &settings)? {
        Mode::Simple => Box::pin(simple::run(&args, &settings, printing, signals)).await,
        Mode::Member => Box::pin(member::run(&args, &settings, printing, signals)).await,
    }
}

/// How the records are read.
enum Mode {
    /// From fixed partitions, without a member.
    Simple,
    /// By a member, in a group or with `troupe.coordination=none`.
    Member,
}

fn mode(args: &Args, settings: &Settings) -> Result<Mode, Failure> {
    let needs_group = args.group.is_some() || args.delete_consumer_offsets;
    if settings.has_no_coordination() && needs_group {
        return Err(Failure::usage(
            "troupe.coordination=none has no group; remove it, or remove --group and \
             --delete-consumer-offsets",
        ));
    }

    let is_simple = if args.simple.partition.is_some() {
        true
    } else if settings.has_no_coordination() {
        // Only the simple mode can stop at the log end.
        args.simple.no_wait_at_logend
    } else {
        settings.is_groupless(args)
    };

    if args.simple.no_wait_at_logend && !is_simple {
        return Err(Failure::usage(
            "--no-wait-at-logend reads without a group; remove the group, or end with --timeout-ms instead",
        ));
    }
    Ok(if is_simple { Mode::Simple } else { Mode::Member })
}
