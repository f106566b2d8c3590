//! Tables that sort, filter and page on the server, so that they work without scripts.
//!
//! A table's state is in the URL: `sort` (a column's name, after `-` for descending), `q` and `page`. Further tables
//! of a page put a prefix before these names. The filter matches the text columns.

use std::cmp::Reverse;

use maud::{Markup, html};

use super::parts::count;
use super::visit::Visit;

/// The number of rows per page.
const PAGE_ROWS: usize = 50;
/// A table within a page gets its filter only if it has more rows than this.
const UNFILTERED_ROWS_MAX: usize = 12;

/// Computes a value from a row.
type OfRow<'a, T, V> = Box<dyn Fn(&T) -> V + 'a>;

/// What a column is sorted by.
enum Key<'a, T> {
    None,
    Text(OfRow<'a, T, String>),
    /// Rows without a number come last in either direction.
    Number(OfRow<'a, T, Option<i64>>),
}

struct Column<'a, T> {
    heading: &'static str,
    is_right_aligned: bool,
    key: Key<'a, T>,
}

impl<T> Column<'_, T> {
    /// Returns the column's name in URLs.
    fn name(&self) -> String {
        self.heading.to_lowercase().replace(' ', "-")
    }
}

/// The columns of a table, and its state in the request.
pub(crate) struct Table<'a, T> {
    visit: &'a Visit,
    prefix: &'static str,
    columns: Vec<Column<'a, T>>,
    default_sort: &'static str,
    rows_per_page: usize,
}

/// The rows that a request asks for.
pub(crate) struct TablePage<'a, T> {
    table: Table<'a, T>,
    pub rows: Vec<T>,
    /// The number of rows that match the filter, on all pages.
    pub found: usize,
    unfiltered: usize,
    /// Counted from 0.
    page: usize,
}

impl<'a, T> Table<'a, T> {
    /// Starts a table whose URL parameters begin with `prefix`.
    pub(crate) fn new(visit: &'a Visit, prefix: &'static str) -> Self {
        Table { visit, prefix, columns: Vec::new(), default_sort: "", rows_per_page: PAGE_ROWS }
    }

    fn column(mut self, heading: &'static str, is_right_aligned: bool, key: Key<'a, T>) -> Self {
        self.columns.push(Column { heading, is_right_aligned, key });
        self
    }

    /// Adds a column that sorts by text, and that the filter searches.
    pub(crate) fn text(self, heading: &'static str, key: impl Fn(&T) -> String + 'a) -> Self {
        self.column(heading, false, Key::Text(Box::new(key)))
    }

    /// Adds a column that sorts by a number.
    pub(crate) fn number<N: Into<Option<i64>>>(
        self,
        heading: &'static str,
        key: impl Fn(&T) -> N + 'a,
    ) -> Self {
        self.column(heading, true, Key::Number(Box::new(move |row| key(row).into())))
    }

    /// Adds a column that does not sort.
    pub(crate) fn plain(self, heading: &'static str) -> Self {
        self.column(heading, false, Key::None)
    }

    /// Adds a column of numbers that does not sort, because they are known only for the rows that are shown.
    pub(crate) fn plain_number(self, heading: &'static str) -> Self {
        self.column(heading, true, Key::None)
    }

    /// Sets the order for a URL that names none, such as `-lag`. Equal rows keep the order in which they are given.
    pub(crate) fn sorted_by(self, default_sort: &'static str) -> Self {
        Table { default_sort, ..self }
    }

    /// Shortens the pages, for a table that others follow.
    pub(crate) fn short(self) -> Self {
        Table { rows_per_page: UNFILTERED_ROWS_MAX, ..self }
    }

    fn parameter(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// Returns the name of the column to sort by, and whether the order is descending.
    fn order(&self) -> (&'a str, bool) {
        let asked = self.visit.field(&self.parameter("sort"));
        let sort = if asked.is_empty() { self.default_sort } else { asked };
        sort.strip_prefix('-').map_or((sort, false), |name| (name, true))
    }

    /// Filters and sorts `rows`, and keeps those of the requested page.
    pub(crate) fn page(self, mut rows: Vec<T>) -> TablePage<'a, T> {
        let unfiltered = rows.len();
        let search = self.visit.field(&self.parameter("q")).to_lowercase();
        if !search.is_empty() {
            rows.retain(|row| {
                let has = |key: &Key<'_, T>| matches!(key, Key::Text(of) if of(row).to_lowercase().contains(&search));
                self.columns.iter().any(|column| has(&column.key))
            });
        }
        let (name, is_descending) = self.order();
        if let Some(column) = self.columns.iter().find(|column| column.name() == name) {
            sort(&mut rows, &column.key, is_descending);
        }
        let found = rows.len();
        let asked = self.visit.field(&self.parameter("page")).parse().unwrap_or(0);
        let page = (found.saturating_sub(1) / self.rows_per_page).min(asked);
        let rows = rows.into_iter().skip(page * self.rows_per_page).take(self.rows_per_page).collect();
        TablePage { table: self, rows, found, unfiltered, page }
    }

    fn heading(&self, column: &Column<'_, T>) -> Markup {
        let (name, (sorted, is_descending)) = (column.name(), self.order());
        let direction = (sorted == name).then_some(if is_descending { "descending" } else { "ascending" });
        // The first click on a column of numbers brings the largest to the top.
        let descends = if sorted == name { !is_descending } else { column.is_right_aligned };
        let next = if descends { format!("-{name}") } else { name };
        let target = self.visit.here_with(&[(&self.parameter("sort"), &next), (&self.parameter("page"), "")]);
        html! { th class=[column.is_right_aligned.then_some("number")] scope="col" aria-sort=[direction] {
            @if let Key::None = column.key { (column.heading) } @else { a href=(target) { (column.heading) } }
        } }
    }
}

fn sort<T>(rows: &mut [T], key: &Key<'_, T>, is_descending: bool) {
    match key {
        Key::None => {}
        Key::Text(of) if is_descending => rows.sort_by_cached_key(|row| Reverse(of(row))),
        Key::Text(of) => rows.sort_by_cached_key(of),
        Key::Number(of) => rows.sort_by_cached_key(|row| {
            of(row).map_or((true, 0), |number| (false, if is_descending { !number } else { number }))
        }),
    }
}

impl<T> TablePage<'_, T> {
    /// Renders the table and the links to its other pages. `cells` renders the cells of one row.
    pub(crate) fn render(&self, mut cells: impl FnMut(&T) -> Markup) -> Markup {
        html! {
            div.scroll { table {
                thead { tr { @for column in &self.table.columns { (self.table.heading(column)) } } }
                tbody {
                    @for row in &self.rows { tr { (cells(row)) } }
                    @if self.rows.is_empty() { tr { td.quiet colspan=(self.table.columns.len()) { "Nothing matches the filter." } } }
                }
            } }
            (self.links())
        }
    }

    /// Renders the filter of a table within a page, if the table is long. It is sent with Enter.
    pub(crate) fn filter(&self, label: &str) -> Markup {
        let (visit, name) = (self.table.visit, self.table.parameter("q"));
        html! { @if self.unfiltered > UNFILTERED_ROWS_MAX {
            form.filter action=(visit.path()) role="search" {
                (hidden_fields(visit, &[&name, &self.table.parameter("page")]))
                input type="search" name=(name) value=(visit.field(&name)) placeholder=(label) aria-label=(label) size="28";
                button { "Filter" }
            }
        } }
    }

    fn links(&self) -> Markup {
        let to =
            |page: usize| self.table.visit.here_with(&[(&self.table.parameter("page"), &page.to_string())]);
        let first = self.page * self.table.rows_per_page;
        let end = first + self.rows.len();
        html! { @if self.found > self.table.rows_per_page {
            nav.pages aria-label="Pages" {
                @if self.page > 0 { a href=(to(self.page - 1)) rel="prev" { "← Previous" } }
                span { (count(first as i64 + 1)) "–" (count(end as i64)) " of " (count(self.found as i64)) }
                @if end < self.found { a href=(to(self.page + 1)) rel="next" { "Next →" } }
            }
        } }
    }
}

/// Renders the search form of a page that is one list. With scripts, typing replaces the element `#found`.
/// `checkbox` is the name and the label of a further field.
pub(crate) fn search(visit: &Visit, label: &str, checkbox: Option<(&str, &str)>) -> Markup {
    html! {
        form.filter action=(visit.path()) role="search" hx-get=(visit.path()) hx-target="#found" hx-select="#found" hx-swap="outerHTML"
            hx-replace-url="true" hx-trigger="submit, change, input changed delay:150ms from:#search" {
            (hidden_fields(visit, &["q", "page", checkbox.unwrap_or_default().0]))
            input #search type="search" name="q" value=(visit.field("q")) placeholder=(label) aria-label=(label) size="28";
            @if let Some((name, label)) = checkbox {
                label.check { input type="checkbox" name=(name) value="1" checked[!visit.field(name).is_empty()]; (label) }
            }
            noscript { button { "Search" } }
        }
    }
}

/// Carries the URL's other parameters through a form.
fn hidden_fields(visit: &Visit, except: &[&str]) -> Markup {
    html! { @for (name, value) in visit.query().filter(|(name, _)| !except.contains(name)) {
        input type="hidden" name=(name) value=(value);
    } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_numbers_come_last_in_both_directions() {
        let key = Key::Number(Box::new(|row: &Option<i64>| *row));
        let mut rows = [Some(2), None, Some(i64::MIN), Some(10)];
        sort(&mut rows, &key, true);
        assert_eq!(rows, [Some(10), Some(2), Some(i64::MIN), None]);
        sort(&mut rows, &key, false);
        assert_eq!(rows, [Some(i64::MIN), Some(2), Some(10), None]);
    }
}
