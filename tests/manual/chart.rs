//! Draws the chart of `benches/RESULTS.md` from that page's tables, so that the two cannot differ.

use super::{Table, assert_generated, median};

/// Where a table has the CPU time of all contenders.
enum Cells {
    Column(&'static str),
    Row(&'static str),
}
use Cells::{Column, Row};

/// Each case's label, the heading of its table, its cells there, and the start of Troupe's name among them.
const CASES: [(&str, &str, Cells, &str); 13] = [
    ("Read a backlog of 100 B", "CPU per record", Column("100 B"), "Troupe, `handle`"),
    ("Read a backlog of 1000 B", "CPU per record", Column("1000 B"), "Troupe, `handle`"),
    ("Wait, one record at a time", "Handlers that wait", Column("CPU"), "Troupe, `handle_async`"),
    ("Wait, 256 calls by key", "Handlers that wait", Column("CPU"), "Troupe, `by_key"),
    ("Wait, each partition in order", "Handlers that wait", Column("CPU"), "Troupe, `by_partition`"),
    ("Gather batches and commit", "Sinks, with commits", Column("CPU"), "Troupe"),
    ("Copy a topic", "Consume and produce", Column("CPU"), "Troupe"),
    ("Copy a topic exactly once", "Transactions", Column("CPU"), "Troupe, exactly once"),
    ("Produce in bulk", "A producer alone", Row("1 task enqueues 100 B"), "Troupe"),
    ("Produce and await each record", "A producer alone", Row("1 task awaits 100 B"), "Troupe"),
    ("Read in a share group", "Share groups", Column("CPU"), "Troupe"),
    ("Decode Avro into a struct", "Avro", Column("Struct"), "Troupe"),
    ("Decode Avro into a generic value", "Avro", Column("Generic"), "Troupe"),
];

const WIDTH: usize = 760;
const TITLE_HEIGHT: usize = 60;
const CASE_HEIGHT: usize = 40;
const LABEL_WIDTH: usize = 230;
/// The length of each case's longer bar.
const BAR_LENGTH: f64 = 340.0;

struct Bar<'a> {
    contender: &'a str,
    cpu: f64,
}

/// Troupe's bar, and that of the peer with the least CPU time.
fn bars<'a>(table: &'a Table, cells: &Cells, troupe: &str) -> [Bar<'a>; 2] {
    let cells = match cells {
        Column(name) => table.column(name),
        Row(name) => table.row(name),
    };
    let measured =
        || cells.iter().filter_map(|&(contender, cell)| Some(Bar { contender, cpu: median(cell)? }));
    let ours = measured().find(|bar| bar.contender.starts_with(troupe)).expect(troupe);
    let peers = measured().filter(|bar| !bar.contender.starts_with("Troupe") && bar.contender != "floor");
    let best = peers.min_by(|one, other| one.cpu.total_cmp(&other.cpu)).expect(troupe);
    [Bar { contender: "Troupe", ..ours }, best]
}

fn draw_case(label: &str, [ours, peer]: [Bar<'_>; 2]) -> String {
    let scale = BAR_LENGTH / ours.cpu.max(peer.cpu);
    let (peer_colour, verdict) = if peer.cpu < ours.cpu { ("#bc4c00", ", wins") } else { ("#8c959f", "") };
    let mut svg = format!("<text x=\"-10\" y=\"19\" text-anchor=\"end\">{label}</text>\n");
    for (y, bar, colour, verdict) in [(0, ours, "#0969da", ""), (15, peer, peer_colour, verdict)] {
        let name = bar.contender.split(',').next().unwrap().trim_start_matches("floor and ");
        let (length, cpu) = (bar.cpu * scale, bar.cpu);
        svg += &format!("<rect y=\"{y}\" width=\"{length:.1}\" height=\"13\" fill=\"{colour}\"/>\n");
        svg += &format!("<text x=\"{length:.1}\" dx=\"6\" y=\"{}\">{cpu} {name}{verdict}</text>\n", y + 11);
    }
    svg
}

#[test]
fn the_chart_shows_the_figures_of_the_tables() {
    let height = TITLE_HEIGHT + CASES.len() * CASE_HEIGHT;
    let mut svg = format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" width="{WIDTH}" font-family="sans-serif" font-size="12" fill="#24292f">
<rect width="100%" height="100%" fill="#fff"/>
<text x="16" y="24" font-size="15" font-weight="bold">CPU seconds per million records: Troupe and the best peer</text>
<text x="16" y="42">Shorter is better. Bars are medians, and each case has its own scale.</text>
"##
    );
    for (index, (label, heading, cells, troupe)) in CASES.iter().enumerate() {
        let case = draw_case(label, bars(&Table::of_benchmark(heading), cells, troupe));
        let y = TITLE_HEIGHT + index * CASE_HEIGHT;
        svg += &format!("<g transform=\"translate({LABEL_WIDTH} {y})\">\n{case}</g>\n");
    }
    assert_generated("benches/summary.svg", &(svg + "</svg>\n"));
}
