//! Warns of the rate at which streams skip and dead-letter records, which no state of health shows.

use std::time::Duration;

use actix::prelude::*;

use super::Ctx;

const INTERVAL: Duration = Duration::from_secs(30);

/// Numbers of records that the member's streams have given up.
#[derive(Default)]
struct GivenUp {
    skipped: u64,
    dead_letters: u64,
}

pub(super) fn watch(ctx: &mut Ctx) {
    let mut counted = GivenUp::default();

    ctx.run_interval(INTERVAL, move |system, _| {
        let streams = system.kind.describe_streams();
        let total = GivenUp {
            skipped: streams.iter().map(|stream| stream.skipped).sum(),
            dead_letters: streams.iter().map(|stream| stream.dead_letters).sum(),
        };

        // a stream that is being restarted is not listed, so the total can fall for a moment
        let skipped = total.skipped.saturating_sub(counted.skipped);
        let dead_letters = total.dead_letters.saturating_sub(counted.dead_letters);
        counted.skipped += skipped;
        counted.dead_letters += dead_letters;

        // a single record is logged when it is given up
        if skipped + dead_letters <= 1 {
            return;
        }

        let records =
            streams.iter().flat_map(|stream| stream.last_skipped.iter().chain(&stream.last_dead_letter));
        let Some(last) = records.max_by_key(|record| record.at) else { return };

        let per_second = format!("{:.1}", (skipped + dead_letters) as f64 / INTERVAL.as_secs_f64());
        tracing::warn!(
            skipped,
            dead_letters,
            within = ?INTERVAL,
            %per_second,
            last = %format_args!("{}@{}", last.partition, last.offset),
            why = last.why,
            "records are being given up; FailurePolicy::give_up_at_most can limit their share"
        );
    });
}
