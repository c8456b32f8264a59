//! Searchable, sortable and paginated lists. All their state is in the URL, so a view can be bookmarked and shared.

use maud::{Markup, html};

use super::request::{PageRequest, address};

/// Rows on a page.
const ROWS_MAX: usize = 100;

/// A column: its title, its content, and what it is sorted by.
pub(crate) struct Column<T> {
    /// In addresses.
    pub(crate) name: &'static str,
    pub(crate) title: &'static str,
    pub(crate) cell: fn(&T) -> Markup,
    pub(crate) order: fn(&T) -> Order,
}

/// A sort key. Numbers sort in descending order, text alphabetically.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Order {
    Text(String),
    Number(std::cmp::Reverse<u64>),
}

impl Order {
    pub(crate) fn text(value: impl AsRef<str>) -> Self {
        Order::Text(value.as_ref().to_lowercase())
    }

    pub(crate) fn number(value: u64) -> Self {
        Order::Number(std::cmp::Reverse(value))
    }
}

/// The definition of a list: its columns, their sort keys, and the text that a search matches.
pub(crate) struct List<'a, T> {
    pub(crate) path: &'a str,
    /// What there is: `instances`.
    pub(crate) what: &'a str,
    pub(crate) columns: &'a [Column<T>],
    /// The text that is searched.
    pub(crate) found_by: fn(&T) -> String,
}

impl<T> List<'_, T> {
    /// The form with the search; it stays as it is when rows change.
    pub(crate) fn search(&self, visit: &PageRequest) -> Markup {
        html! {
            form .search method="get" action=(self.path) role="search" {
                input type="search" name="q" value=(visit.value("q")) placeholder={ "Search " (self.what) }
                    aria-label={ "Search " (self.what) };
                input type="hidden" name="sort" value=(visit.value("sort"));
                button { "Search" }
            }
        }
    }

    pub(crate) fn rows(&self, visit: &PageRequest, mut rows: Vec<T>) -> Markup {
        let total = rows.len();
        let words: Vec<String> =
            visit.value("q").to_lowercase().split_whitespace().map(str::to_owned).collect();
        if !words.is_empty() {
            rows.retain(|row| {
                let text = (self.found_by)(row).to_lowercase();
                words.iter().all(|word| text.contains(word))
            });
        }
        let sorted = self.columns.iter().find(|column| column.name == visit.value("sort"));
        if let Some(column) = sorted {
            rows.sort_by_cached_key(column.order);
        }
        let pages = rows.len().div_ceil(ROWS_MAX).max(1);
        let page = visit.value("page").parse().unwrap_or(1).clamp(1, pages);
        let shown = rows.iter().skip((page - 1) * ROWS_MAX).take(ROWS_MAX);
        html! {
            table .list {
                thead { tr {
                    @for column in self.columns {
                        th scope="col" aria-sort=[sorted.is_some_and(|sorted| sorted.name == column.name).then_some("ascending")] {
                            a href=(self.address(visit, column.name, 1)) { (column.title) }
                        }
                    }
                } }
                tbody {
                    @for row in shown {
                        tr { @for column in self.columns { td data-title=(column.title) { ((column.cell)(row)) } } }
                    }
                }
            }
            @if rows.is_empty() { p .empty { "No " (self.what) @if total > 0 { " match this search" } "." } }
            p .pages {
                @if rows.len() == total { (total) " " (self.what) } @else { (rows.len()) " of " (total) " " (self.what) }
                @if page > 1 { " " a href=(self.address(visit, visit.value("sort"), page - 1)) rel="prev" { "Previous" } }
                @if pages > 1 { " page " (page) " of " (pages) }
                @if page < pages { " " a href=(self.address(visit, visit.value("sort"), page + 1)) rel="next" { "Next" } }
            }
        }
    }

    fn address(&self, visit: &PageRequest, sort: &str, page: usize) -> String {
        let page = if page > 1 { page.to_string() } else { String::new() };
        address(self.path, &[("q", visit.value("q")), ("sort", sort), ("page", &page)])
    }
}
