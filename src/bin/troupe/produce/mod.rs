//! `troupe produce`: writes each line of the standard input as a record.

mod args;
mod encoding;
mod format;
mod lines;
mod sending;
mod tally;
mod terminal;

use std::io::{self, IsTerminal, Read};

use kafka_troupe::admin::KafkaAdmin;
use kafka_troupe::{ConsumerConfig, Producer};

pub use args::Args;
use lines::Lines;
use sending::End;
use terminal::Terminal;

use crate::exit::{Failure, Outcome, finish, outcome};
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
    let lines = Lines::of(input, format.line_separator.clone(), longest_line);
    let (end, mut tally) = sending::send(&producer, &args, &format, lines, signals).await;

    let next = tally.lines_sent + 1;
    let summary = match end {
        End::Complete => tally.to_string(),
        _ => format!("{tally}; nothing was sent from line {next} on"),
    };
    let failure = tally.first_error.take().map(Failure::Work).or(match end {
        End::Complete => None,
        // Ctrl-C is the usual way out of Kafka's tool
        End::Stopped if is_typed => None,
        End::Stopped => Some(Failure::work("interrupted before the end of the input")),
        End::Failed(failure) => Some(failure.map_message(|why| format!("line {next}: {why}"))),
    });
    say!("{summary}");
    let printed = if output == Output::Json { print_json(&[tally]) } else { Ok(()) };
    finish(printed, outcome(failure, true))
}

/// Finds wrong addresses, credentials and names before any input is consumed.
async fn check_target(args: &Args, config: &ConsumerConfig) -> Result<(), Failure> {
    let Args { topic, partition, .. } = args;
    let admin = KafkaAdmin::of_client(config).await?;
    let Some(known) = admin.topics_including([topic]).await?.remove(topic.as_str()) else {
        return Err(Failure::No(format!(
            "topic {topic} does not exist: check the name, or run `troupe topics create --topic {topic}` with the \
             same connection flags"
        )));
    };
    match partition.filter(|it| !known.partitions.contains(it)) {
        Some(missing) => Err(Failure::No(format!(
            "topic {topic} has no partition {missing}: choose a --partition below {}",
            known.partitions.len()
        ))),
        None => Ok(()),
    }
}
