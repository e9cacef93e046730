//! Warns of the rate at which streams skip and dead-letter records, which no state of health shows.

use std::time::Duration;

use actix::prelude::*;

use super::Ctx;

const INTERVAL: Duration = Duration::from_secs(30);

pub(super) fn watch(ctx: &mut Ctx) {
    let mut before = (0, 0);
    ctx.run_interval(INTERVAL, move |system, _| {
        let streams = system.parts.describe_streams();
        let now = streams.iter().fold((0, 0), |sum, it| (sum.0 + it.skipped, sum.1 + it.dead_letters));
        // a stream that is being restarted is not listed
        let (skipped, dead_letters) = (now.0.saturating_sub(before.0), now.1.saturating_sub(before.1));
        before = (before.0 + skipped, before.1 + dead_letters);
        let records = streams.iter().flat_map(|it| it.last_skipped.iter().chain(&it.last_dead_letter));
        // a single record has its own line
        let Some(last) = records.max_by_key(|it| it.at).filter(|_| skipped + dead_letters > 1) else {
            return;
        };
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
