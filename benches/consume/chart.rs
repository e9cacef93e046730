//! The rates at a distance as an SVG chart: a panel of bars for each workload, and a column for each delay.

use crate::cases::Case;
use crate::table::{Measured, Spread, of_case};

const MARGIN: usize = 16;
const TITLE: usize = 58;
const PANEL_WIDTH: usize = 420;
const LABEL_WIDTH: usize = 104;
/// The length of the longest bar; all panels have the same scale.
const BAR_LENGTH: f64 = 260.0;
const ROW: usize = 16;

pub fn draw(results: &[Measured]) -> String {
    let results = of_case(results, Case::Distance);
    let contenders = &results[0].workload.contenders;
    let rates =
        results.iter().flat_map(|it| contenders.iter().flat_map(|contender| it.values(*contender, "rate")));
    let scale = BAR_LENGTH / rates.fold(1.0, f64::max);
    let panel_height = (contenders.len() + 2) * ROW;
    let columns: Vec<_> = results.chunk_by(|one, other| one.workload.delay == other.workload.delay).collect();
    let width = 2 * MARGIN + columns.len().max(2) * PANEL_WIDTH;
    let height = TITLE + columns[0].len() * panel_height;
    let size = results[0].workload.topic.size;
    let mut svg = format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" font-family="sans-serif" font-size="12" fill="#24292f">
<rect width="100%" height="100%" fill="#fff"/>
<text x="{MARGIN}" y="24" font-size="15" font-weight="bold">Thousands of records per second, by round trip to the brokers</text>
<text x="{MARGIN}" y="42">Records of {size} B. Longer is faster. Bars are medians, and lines are the range of the rounds.</text>
"##
    );
    for (column, results) in columns.iter().enumerate() {
        for (row, measured) in results.iter().enumerate() {
            let (x, y) = (MARGIN + column * PANEL_WIDTH, TITLE + row * panel_height);
            svg += &format!("<g transform=\"translate({x} {y})\">\n{}</g>\n", panel(measured, scale));
        }
    }
    svg + "</svg>\n"
}

fn panel(measured: &Measured, scale: f64) -> String {
    let mut svg = format!("<text y=\"11\" font-weight=\"bold\">{}</text>\n", measured.workload.label());
    for (row, contender) in measured.workload.contenders.iter().enumerate() {
        let Some(Spread { median, least, most }) = Spread::of(measured.values(*contender, "rate")) else {
            continue;
        };
        let colour = if contender.is_peer() { "#afb8c1" } else { "#218bff" };
        let (y, title, thousands) = ((row + 1) * ROW, contender.title(), median / 1e3);
        let [median, least, most] = [median, least, most].map(|rate| rate * scale);
        svg += &format!(
            r##"<g transform="translate({LABEL_WIDTH} {y})"><text x="-6" y="11" text-anchor="end">{title}</text><rect y="1" width="{median:.1}" height="12" fill="{colour}"/><path d="M{least:.1} 7H{most:.1}" stroke="#24292f"/><text x="{most:.1}" dx="5" y="11">{thousands:.0}</text></g>
"##
        );
    }
    svg
}
