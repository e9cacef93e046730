//! `troupe produce`: writes each line of the standard input as a record.

mod args;
mod encoding;
mod format;
mod lines;
mod sending;
mod tally;
mod terminal;

use std::io::{self, IsTerminal, Read};

use kafka_troupe::ConsumerConfig;
use kafka_troupe::admin::KafkaAdmin;
use kafka_troupe::producer::Producer;

pub use args::Args;
use lines::{BlankEnd, Lines};
use sending::End;
use terminal::Terminal;

use crate::exit::{Answer, Failure, Outcome, finish};
use crate::output::{Output, print_json};
use crate::shutdown_signals::ShutdownSignals;

pub async fn run(args: Args, output: Output) -> Outcome {
    let format = args.format()?;
    let config = args.config()?;
    check_target(&args, config.client()).await?;

    let longest_line = format.longest_line(config.client().output_record_max_bytes as usize);
    let producer = Producer::spawn(config).await?;
    let signals = ShutdownSignals::new()?;

    let is_typed = io::stdin().is_terminal();
    if is_typed {
        say!("type one record per line, and end with Ctrl-D");
    }
    let input: Box<dyn Read + Send> = if is_typed { Box::new(Terminal) } else { Box::new(io::stdin()) };

    let skips_blank_end = format.is_plain_text() && !args.is_kafka_script;
    let blank_end = if skips_blank_end { BlankEnd::Skipped } else { BlankEnd::Records };
    let mut lines = Lines::of(input, format.line_separator.clone(), longest_line, blank_end);

    let (end, mut tally) = sending::send(&producer, &args, &format, &mut lines, signals).await;
    if let End::Complete = end {
        tally.blank_lines_skipped = lines.skipped();
    }

    let next_line = tally.lines_sent + 1;
    match end {
        End::Complete => say!("{tally}"),
        End::Stopped | End::Failed(_) => say!("{tally}; nothing was sent from line {next_line} on"),
    }

    let failure_of_input = match end {
        End::Complete => None,
        // Ctrl-C is the usual way to end Kafka's tool.
        End::Stopped if is_typed => None,
        End::Stopped => Some(Failure::work("interrupted before the end of the input")),
        End::Failed(failure) => Some(failure.map_message(|why| format!("line {next_line}: {why}"))),
    };
    let failure_of_record = tally.first_error.take().map(Failure::Work);
    let outcome = match failure_of_record.or(failure_of_input) {
        Some(failure) => Err(failure),
        None => Ok(Answer::Yes),
    };

    let printed = if output == Output::Json { print_json(&[tally]) } else { Ok(()) };
    finish(printed, outcome)
}

/// Finds wrong addresses, credentials and names before any input is consumed.
async fn check_target(args: &Args, config: &ConsumerConfig) -> Result<(), Failure> {
    let Args { topic, partition, .. } = args;
    let admin = KafkaAdmin::of_client(config).await?;

    let mut topics = admin.topics_including([topic]).await?;
    let Some(known) = topics.remove(topic.as_str()) else {
        return Err(Failure::No(format!(
            "topic {topic} does not exist: check the name, or run `troupe topics create --topic {topic}` \
             with the same connection flags"
        )));
    };

    if let Some(partition) = partition
        && !known.partitions.contains(partition)
    {
        return Err(Failure::No(format!(
            "topic {topic} has no partition {partition}: choose a --partition below {}",
            known.partitions.len()
        )));
    }
    Ok(())
}
