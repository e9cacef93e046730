//! Fits a table to a width by hiding and shortening columns.

use ratatui::text::Span;

use crate::output::shown::shown;

pub struct Column {
    head: &'static str,
    cells: Vec<String>,
    /// Numbers are right-aligned. Other cells may be shortened in the middle.
    is_number: bool,
    /// On a narrow screen, columns with a higher rank are hidden first. See also [`NEVER_HIDDEN`].
    hide_rank: u8,
}

/// The rank of a column that is shown at any width.
pub const NEVER_HIDDEN: u8 = 0;
/// A column is never shortened below this width.
const MIN_WIDTH: usize = 12;
/// The number of blanks between two columns.
const GAP: usize = 2;

impl Column {
    /// A left-aligned column that may be shortened.
    pub fn names(head: &'static str, hide_rank: u8, cells: impl Iterator<Item = String>) -> Self {
        let cells = cells.map(|cell| shown(&cell).into_owned()).collect();
        Self { head, cells, is_number: false, hide_rank }
    }

    /// A right-aligned column of short values.
    pub fn numbers(head: &'static str, hide_rank: u8, cells: impl Iterator<Item = String>) -> Self {
        Self { head, cells: cells.collect(), is_number: true, hide_rank }
    }

    /// The width at which neither the header nor a cell is shortened.
    fn full_width(&self) -> usize {
        self.cells.iter().map(|cell| width(cell)).fold(width(self.head), usize::max)
    }

    /// The smallest width to which the column may be shortened.
    fn min_width(&self) -> usize {
        if self.is_number { self.full_width() } else { self.full_width().min(MIN_WIDTH) }
    }

    fn is_empty(&self) -> bool {
        self.cells.iter().all(String::is_empty)
    }
}

/// Renders the header and rows, at most `room` wide if possible. Empty optional columns are hidden.
pub fn lines(mut columns: Vec<Column>, room: usize) -> (String, Vec<String>) {
    columns.retain(|column| column.hide_rank == NEVER_HIDDEN || !column.is_empty());
    hide_to_fit(&mut columns, room);
    let widths = fitted_widths(&columns, room);

    let row_count = columns.iter().map(|column| column.cells.len()).max().unwrap_or(0);
    let head = line(&columns, &widths, |column| column.head);
    let rows = (0..row_count).map(|row| line(&columns, &widths, |column| &column.cells[row]));
    (head, rows.collect())
}

/// Hides columns until the rest fit at their minimum widths, or none of them may be hidden.
fn hide_to_fit(columns: &mut Vec<Column>, room: usize) {
    while total_width(columns.iter().map(Column::min_width)) > room {
        let highest_rank = columns.iter().map(|column| column.hide_rank).max().unwrap_or(NEVER_HIDDEN);
        if highest_rank == NEVER_HIDDEN {
            break;
        }
        columns.retain(|column| column.hide_rank != highest_rank);
    }
}

/// The width of each column. The widest is shortened, one cell at a time, until all fit or none can shrink.
fn fitted_widths(columns: &[Column], room: usize) -> Vec<usize> {
    let mut widths: Vec<_> = columns.iter().map(Column::full_width).collect();
    while total_width(widths.iter().copied()) > room {
        let can_shrink = |index: &usize| !columns[*index].is_number && widths[*index] > MIN_WIDTH;
        let widest = (0..columns.len()).filter(can_shrink).max_by_key(|index| widths[*index]);
        let Some(widest) = widest else { break };
        widths[widest] -= 1;
    }

    widths
}

/// The width of a line with these columns and the gaps between them.
fn total_width(widths: impl Iterator<Item = usize>) -> usize {
    widths.map(|width| width + GAP).sum::<usize>().saturating_sub(GAP)
}

/// Renders one line, in which `text` selects each column's cell.
fn line<'a>(columns: &'a [Column], widths: &[usize], text: impl Fn(&'a Column) -> &'a str) -> String {
    let mut line = String::new();
    for (column, &column_width) in columns.iter().zip(widths) {
        let cell = shortened(text(column), column_width);
        let padding = " ".repeat(column_width.saturating_sub(width(&cell)));

        if !line.is_empty() {
            line.push_str(&" ".repeat(GAP));
        }
        if column.is_number {
            line.extend([padding.as_str(), &cell]);
        } else {
            line.extend([cell.as_str(), &padding]);
        }
    }

    line.truncate(line.trim_end().len());
    line
}

/// The width of `text` in terminal cells.
pub fn width(text: &str) -> usize {
    Span::raw(text).width()
}

/// Escapes `text` and fits it into `room` cells. Removes the middle, because names differ at their ends.
pub fn shortened(text: &str, room: usize) -> String {
    let text = shown(text);
    if width(&text) <= room {
        return text.into_owned();
    }

    // The ellipsis takes one cell.
    let room = room.saturating_sub(1);
    let start: String = take_fitting(text.chars(), room / 2).iter().collect();
    let end: String = take_fitting(text.chars().rev(), room - room / 2).iter().rev().collect();
    format!("{start}…{end}")
}

/// The first characters that together fit into `room` cells.
fn take_fitting(chars: impl Iterator<Item = char>, room: usize) -> Vec<char> {
    let mut taken = Vec::new();
    let mut needed = 0;
    for char in chars {
        needed += width(char.encode_utf8(&mut [0; 4]));
        if needed > room {
            break;
        }
        taken.push(char);
    }

    taken
}
