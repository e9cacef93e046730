//! The text of titles and cells, shared by the screen and the plain tables.

use super::super::snapshot::{Snapshot, non_empty};
use super::columns::{Column, NEVER_HIDDEN};
use super::rows::{Member, Move, Row};
use super::view::Totals;
use crate::output::shown::shown;
use crate::output::{joined, or_dash};

/// Formats a duration: `5 s`, `3 m 12 s`, `4 h 05 m`, `12 d 03 h`. A negative one (clock skew) becomes 0.
pub fn age(millis: i64) -> String {
    let seconds = (millis / 1000).max(0);
    let minutes = seconds / 60;
    let hours = minutes / 60;
    let days = hours / 24;

    if minutes == 0 {
        format!("{seconds} s")
    } else if hours == 0 {
        format!("{minutes} m {:02} s", seconds % 60)
    } else if days == 0 {
        format!("{hours} h {:02} m", minutes % 60)
    } else {
        format!("{days} d {:02} h", hours % 24)
    }
}

/// The time elapsed since `since_ms`, or a dash.
pub fn since(now_ms: i64, since_ms: Option<i64>) -> String {
    or_dash(since_ms.map(|since| age(now_ms - since)))
}

/// Formats a timestamp as its time of day in UTC, such as `14:03:22Z`.
pub fn time_of_day(millis: i64) -> String {
    match jiff::Timestamp::from_millisecond(millis) {
        Ok(time) => time.strftime("%H:%M:%SZ").to_string(),
        Err(_) => or_dash(None::<&str>),
    }
}

/// Formats a rate such as `+120`, with one decimal below 10.
fn rate(value: Option<f64>, is_signed: bool) -> String {
    let Some(value) = value else { return or_dash(value) };
    // A value that would be rounded to zero must not appear as `-0.0`.
    if value.abs() < 0.05 {
        return "0".to_owned();
    }

    // From 9.95 on, a value would be rounded to `10.0`.
    let decimals = if value.abs() < 9.95 { 1 } else { 0 };
    if is_signed { format!("{value:+.decimals$}") } else { format!("{value:.decimals$}") }
}

/// `▲` for a growing lag, `▼` for a shrinking one and `=` for a steady one.
fn trend(lag_per_second: Option<f64>) -> &'static str {
    match lag_per_second {
        None => " ",
        Some(rate) if rate > 0.0 => "▲",
        Some(rate) if rate < 0.0 => "▼",
        Some(_) => "=",
    }
}

/// The group's summary and the time of the snapshot.
pub fn title(latest: &Snapshot, now_ms: i64) -> String {
    let taken_ms = latest.view.taken_ms;
    let read = format!("read {} ({} ago)", time_of_day(taken_ms), age(now_ms - taken_ms));
    let group = shown(&latest.view.group);
    let coordination = latest.coordination;
    if !latest.exists {
        return format!("{group}  there is no such group in {coordination}  {read}");
    }

    let mut about = String::new();
    for word in [latest.kafka_type(), latest.kafka_state()].into_iter().flatten() {
        about += &format!(" {word}");
    }
    if let Some(stage) = latest.stage {
        about += &format!(", stage {}", stage.name());
    }

    let members = or_dash(latest.member_count());
    let partitions = latest.view.partitions.len();
    format!("{group}  ({coordination}{about})  {members} members  {partitions} partitions  {read}")
}

/// The line of sums, such as `lag 120 ▲ +3.5/s, committed 40/s`.
pub fn totals(totals: &Totals) -> String {
    let mut text = format!("lag {}", totals.total_lag);
    if totals.lag_per_second.is_some() {
        text += &format!(" {} {}/s", trend(totals.lag_per_second), rate(totals.lag_per_second, true));
    }
    if totals.unknown_lags > 0 {
        text += &format!(" ({} unknown)", totals.unknown_lags);
    }
    if totals.committed_per_second.is_some() {
        text += &format!(", committed {}/s", rate(totals.committed_per_second, false));
    }

    text
}

/// The columns of the member list. Ids are shown without `prefix`. On a narrow screen, the column with the
/// highest number is hidden first.
pub fn members(members: &[Member<'_>], now_ms: i64, prefix: &str) -> Vec<Column> {
    let cells = |text: fn(&Member<'_>) -> String| members.iter().map(text);

    vec![
        Column::names("MEMBER", NEVER_HIDDEN, members.iter().map(|member| without_prefix(prefix, member.id))),
        Column::numbers("FOR", 2, members.iter().map(|member| since(now_ms, member.since_ms))),
        Column::names("OWNS", NEVER_HIDDEN, cells(|member| or_dash(non_empty(&member.owns)))),
        Column::names("SUBSCRIBES", 3, cells(|member| member.about.clone())),
        Column::names("NOTE", 1, cells(|member| member.note.clone().unwrap_or_default())),
    ]
}

/// The columns of the partition list. Owners are shown without `prefix`. On a narrow screen, the column with
/// the highest number is hidden first.
pub fn partitions(rows: &[Row<'_>], now_ms: i64, prefix: &str) -> Vec<Column> {
    let cells = |text: fn(&Row<'_>) -> String| rows.iter().map(text);
    let owner = |row: &Row<'_>| or_dash(row.owner.map(|owner| without_prefix(prefix, owner)));
    let lag = |row: &Row<'_>| format!("{} {}", or_dash(row.lag), trend(row.lag_per_second));

    vec![
        Column::names("TOPIC", NEVER_HIDDEN, cells(|row| row.topic.to_owned())),
        Column::numbers("PART", NEVER_HIDDEN, cells(|row| row.partition.to_string())),
        Column::names("OWNER", NEVER_HIDDEN, rows.iter().map(owner)),
        Column::numbers("FOR", 4, rows.iter().map(|row| since(now_ms, row.since_ms))),
        Column::numbers("COMMITTED", 6, cells(|row| or_dash(row.committed))),
        Column::numbers("LOG END", 5, cells(|row| or_dash(row.log_end))),
        // The two blanks stand above the trend, so that the header ends where the numbers do.
        Column::numbers("LAG  ", NEVER_HIDDEN, cells(lag)),
        Column::numbers("REC/S", 3, cells(|row| rate(row.committed_per_second, false))),
        Column::names("NOTE", 2, rows.iter().map(|row| note(row, now_ms, prefix))),
    ]
}

/// A partition's problem, and its recent change of owner.
fn note(row: &Row<'_>, now_ms: i64, prefix: &str) -> String {
    let moved = row.moved.map(|moved| owner_change(moved, now_ms, prefix));
    joined(row.note.iter().chain(&moved), "; ")
}

fn owner_change(moved: &Move, now_ms: i64, prefix: &str) -> String {
    let from = match &moved.from {
        Some(owner) => without_prefix(prefix, owner),
        None => "no owner".to_owned(),
    };
    format!("{} ago from {from}", age(now_ms - moved.seen_ms))
}

fn without_prefix(prefix: &str, id: &str) -> String {
    id.strip_prefix(prefix).unwrap_or(id).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_and_rates_are_short() {
        assert_eq!([-5, 59_999, 192_000].map(age), ["0 s", "59 s", "3 m 12 s"]);
        assert_eq!([14_700_000, 1_047_600_000].map(age), ["4 h 05 m", "12 d 03 h"]);
        let rates = [Some(0.0), Some(3.45), Some(120.4), Some(-2.0), Some(-0.001), None];
        assert_eq!(rates.map(|it| rate(it, true)), ["0", "+3.5", "+120", "-2.0", "0", "-"]);
        assert_eq!(rate(Some(9.96), false), "10");
        assert_eq!(time_of_day(1_490_000_000_000), "08:53:20Z");
    }
}
