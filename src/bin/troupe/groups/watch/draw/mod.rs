//! Draws the view on a terminal.

use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Text};
use ratatui::widgets::Paragraph;

use super::cells::{self, age, title};
use super::columns::{lines, shortened};
use super::view::{List, Sort, View};

/// With fewer lines than this, only the focused list is shown.
const MIN_HEIGHT_FOR_BOTH: u16 = 12;
/// The lines above a list's rows: a blank line, the title and the header.
const LIST_HEAD_HEIGHT: u16 = 3;
/// The maximum number of warning lines.
const MAX_WARNINGS: usize = 3;

/// The styling. Colours come from the terminal's palette, and no information depends on colour alone.
#[derive(Clone, Copy, Debug)]
pub struct Look {
    pub colours: bool,
}

impl Look {
    /// The style of warnings, and of partitions that have a problem.
    fn problem(self) -> Style {
        let style = Style::new().add_modifier(Modifier::BOLD);
        if self.colours { style.fg(Color::Red) } else { style }
    }
}

const STRONG: Style = Style::new().add_modifier(Modifier::BOLD);
const FAINT: Style = Style::new().add_modifier(Modifier::DIM);

/// Draws the view at `now_ms`, and returns the page height of the focused list.
pub fn draw(frame: &mut Frame, view: &View, group: &str, now_ms: i64, look: Look) -> usize {
    let area = frame.area();
    let head = head(view, group, now_ms, area, look);
    let head_height = u16::try_from(head.len()).unwrap_or(u16::MAX);
    let parts = [Constraint::Length(head_height), Constraint::Min(0), Constraint::Length(1)];
    let [top, middle, bottom] = Layout::vertical(parts).areas(area);

    frame.render_widget(Paragraph::new(head), top);
    let page = if view.latest().is_some() { draw_lists(frame, view, now_ms, middle, look) } else { 0 };
    frame.render_widget(Paragraph::new(help(view)), bottom);

    page
}

/// The lines above the lists: the title, the totals, the current failure and the warnings.
fn head(view: &View, group: &str, now_ms: i64, area: Rect, look: Look) -> Vec<Line<'static>> {
    let room = usize::from(area.width);
    let mut head = Vec::new();
    let mut add_line = |text: String, style: Style| head.push(Line::styled(shortened(&text, room), style));

    match view.latest() {
        None => add_line(format!("{group}: no data yet"), STRONG),
        Some(latest) => {
            add_line(title(latest, now_ms), STRONG);
            add_line(cells::totals(&view.totals()), Style::new());
        }
    }
    if let Some(failure) = &view.failure {
        let duration = age(now_ms - failure.since_ms);
        add_line(format!("updates failing for {duration}: {}", failure.why), look.problem());
    }

    // If the warnings do not all fit, the last of their lines counts the rest.
    let errors = view.latest().map(|latest| latest.view.errors.as_slice()).unwrap_or_default();
    let shown = if errors.len() > MAX_WARNINGS { MAX_WARNINGS - 1 } else { MAX_WARNINGS };
    for error in errors.iter().take(shown) {
        add_line(format!("warning: {error}"), look.problem());
    }
    if errors.len() > shown {
        add_line(format!("and {} more warnings", errors.len() - shown), look.problem());
    }

    head
}

/// Draws both lists, or only the focused one on a short screen. Returns the page height of the focused list.
fn draw_lists(frame: &mut Frame, view: &View, now_ms: i64, area: Rect, look: Look) -> usize {
    let parts = [Constraint::Length(member_list_height(view, area.height)), Constraint::Min(0)];
    let [above, below] = Layout::vertical(parts).areas(area);

    let member_page = member_list(view, now_ms, above.width).draw(frame, above);
    let partition_page = partition_list(view, now_ms, below.width, look).draw(frame, below);
    if view.focus == List::Members { member_page } else { partition_page }
}

/// How many of the `available` lines the member list gets.
///
/// It gets the lines that it needs, but no more than the partition list leaves over. However many partitions
/// there are, it may take a third of the lines, or half of them if it has the focus.
fn member_list_height(view: &View, available: u16) -> u16 {
    let is_short = available < MIN_HEIGHT_FOR_BOTH;
    let height_for = |rows: usize| u16::try_from(rows + usize::from(LIST_HEAD_HEIGHT)).unwrap_or(u16::MAX);
    let wanted = height_for(view.members().len());
    let spare = available.saturating_sub(height_for(view.rows().len()));

    match view.focus {
        List::Members if is_short => available,
        List::Partitions if is_short => 0,
        List::Members => wanted.min(spare.max(available / 2)),
        List::Partitions => wanted.min(spare.max(available / 3)),
    }
}

/// The group prefix of ids in ZooKeeper, which is omitted to save space.
fn prefix(view: &View) -> String {
    view.latest().map(|latest| format!("{}_", latest.view.group)).unwrap_or_default()
}

fn member_list(view: &View, now_ms: i64, width: u16) -> FormattedList {
    let members = view.members();
    let columns = cells::members(&members, now_ms, &prefix(view));
    let (header, rows) = lines(columns, usize::from(width));

    FormattedList {
        title: format!("MEMBERS ({})", members.len()),
        has_focus: view.focus == List::Members,
        header,
        rows: rows.into_iter().map(|text| Line::styled(text, Style::new())).collect(),
        scrolled: view.scrolled.members,
    }
}

fn partition_list(view: &View, now_ms: i64, width: u16, look: Look) -> FormattedList {
    let partitions = view.rows();
    let columns = cells::partitions(&partitions, now_ms, &prefix(view));
    let (header, rows) = lines(columns, usize::from(width));

    let styled_rows = rows.into_iter().zip(&partitions).map(|(text, row)| {
        let style = match (&row.note, row.moved) {
            (Some(_), _) => look.problem(),
            (None, Some(_)) => STRONG,
            (None, None) => Style::new(),
        };
        Line::styled(text, style)
    });

    let order = if view.sort == Sort::Lag { "lag" } else { "topic" };
    FormattedList {
        title: format!("PARTITIONS ({}) by {order}", partitions.len()),
        has_focus: view.focus == List::Partitions,
        header,
        rows: styled_rows.collect(),
        scrolled: view.scrolled.partitions,
    }
}

/// A list whose lines are fitted to the width of the screen.
struct FormattedList {
    title: String,
    has_focus: bool,
    header: String,
    rows: Vec<Line<'static>>,
    /// The row to which the user has scrolled. The list may have become shorter since.
    scrolled: usize,
}

impl FormattedList {
    /// Draws a blank line, the title, the header and the rows that fit. Returns the page height.
    fn draw(self, frame: &mut Frame, area: Rect) -> usize {
        let page = usize::from(area.height.saturating_sub(LIST_HEAD_HEIGHT));
        let above = self.scrolled.min(self.rows.len().saturating_sub(page));
        let below = self.rows.len().saturating_sub(above + page);

        let mut title = self.title;
        if above > 0 {
            title += &format!("  {above} above");
        }
        if below > 0 {
            title += &format!("  {below} below");
        }

        let title_style = if self.has_focus { STRONG.add_modifier(Modifier::REVERSED) } else { STRONG };
        let head = [Line::default(), Line::styled(title, title_style), Line::styled(self.header, FAINT)];
        let visible_rows = self.rows.into_iter().skip(above).take(page);
        let text = Text::from_iter(head.into_iter().chain(visible_rows));
        frame.render_widget(Paragraph::new(text), area);

        page
    }
}

/// The bottom line: the keys, or the filter while it is being edited.
fn help(view: &View) -> Line<'static> {
    if view.filter.is_typed {
        return Line::styled(format!("/{}▏ Enter to apply, Esc to clear", view.filter.text), STRONG);
    }

    let filter = match view.filter.text.as_str() {
        "" => "/ filter".to_owned(),
        text => format!("/ filter: {text}"),
    };
    let text = format!("q quit  l/t by lag/topic  {filter}  Tab members/partitions  ↑↓ PgUp PgDn scroll");
    Line::styled(text, FAINT)
}

#[cfg(test)]
mod tests;
