//! Searchable, sortable and paginated lists. All their state is in the URL, so a view can be bookmarked and shared.

use std::{cmp::Reverse, net::IpAddr};

use maud::{Html, html};
use muster_client::words::text::counted;

use crate::console::request::{PageRequest, address};

/// Rows on a page.
const ROWS_MAX: usize = 100;

/// A column: its title, its content, and its sort key.
pub(crate) struct Column<T> {
    /// Its name in URLs.
    pub(crate) name: &'static str,
    title: &'static str,
    cell: fn(&T) -> Html,
    order: fn(&T) -> Order,
}

impl<T> Column<T> {
    pub(crate) const fn new(
        name: &'static str,
        title: &'static str,
        cell: fn(&T) -> Html,
        order: fn(&T) -> Order,
    ) -> Self {
        Self { name, title, cell, order }
    }
}

/// A sort key. Numbers sort in descending order, the others in ascending order.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Order {
    Address(IpAddr),
    Text(String),
    Number(Reverse<u64>),
}

impl Order {
    pub(crate) fn text(value: impl AsRef<str>) -> Self {
        Order::Text(value.as_ref().to_lowercase())
    }

    pub(crate) fn number(value: impl TryInto<u64>) -> Self {
        Order::Number(Reverse(value.try_into().unwrap_or(u64::MAX)))
    }

    /// Sorts by an IP address or a subnet. Rows without one come last.
    pub(crate) fn address(value: Option<&str>) -> Self {
        value.and_then(|it| it.split('/').next()?.parse().ok()).map_or(Order::text(""), Order::Address)
    }
}

/// The definition of a list: its columns, their sort keys, and the text that a search matches.
pub(crate) struct List<'a, T> {
    /// The noun for one row.
    pub(crate) what: &'a str,
    pub(crate) columns: &'a [Column<T>],
    /// The text that is searched.
    pub(crate) found_by: fn(&T) -> String,
}

impl<T> List<'_, T> {
    /// Renders the search form, with the inputs of further filters.
    pub(crate) fn search(&self, visit: &PageRequest, filters: Html) -> Html {
        let label = format!("Search {}s", self.what);
        html! {
            form .search method="get" role="search" {
                input type="search" name="q" value=(visit.value("q")) placeholder=(label) aria-label=(label);
                (filters)
                input type="hidden" name="sort" value=(visit.value("sort"));
                button { "Search" }
            }
        }
    }

    /// Renders the search form and the rows.
    pub(crate) fn render(&self, visit: &PageRequest, rows: &[T], actions: impl Fn(&T) -> Html) -> Html {
        html! {
            @if !rows.is_empty() { (self.search(visit, html! {})) }
            (self.rows(visit, rows, |_| true, actions))
        }
    }

    /// Renders one page of the rows that pass the filter and the search.
    pub(crate) fn rows(
        &self,
        visit: &PageRequest,
        all: &[T],
        filter: impl Fn(&T) -> bool,
        actions: impl Fn(&T) -> Html,
    ) -> Html {
        let search = visit.value("q").to_lowercase();
        let matches = |text: String| search.split_whitespace().all(|word| text.contains(word));
        let is_shown =
            |row: &&T| filter(row) && (search.is_empty() || matches((self.found_by)(row).to_lowercase()));
        let mut rows: Vec<&T> = all.iter().filter(is_shown).collect();
        let Some(&sample) = rows.first() else {
            return html! { p .empty { "No " (self.what) "s" @if !all.is_empty() { " match this search" } "." } };
        };
        let sort = visit.value("sort");
        if let Some(column) = self.columns.iter().find(|column| column.name == sort.trim_start_matches('-')) {
            rows.sort_by_cached_key(|row| (column.order)(row));
            if sort.starts_with('-') {
                rows.reverse();
            }
        }
        let pages = rows.len().div_ceil(ROWS_MAX);
        let page = visit.value("page").parse().unwrap_or(1).clamp(1, pages);
        html! {
            div .wide { table .list .sortable {
                thead { tr { @for column in self.columns { (heading(visit, column, sample)) } td {} } }
                tbody {
                    @for row in rows.iter().skip((page - 1) * ROWS_MAX).take(ROWS_MAX) {
                        tr {
                            @for column in self.columns { td data-title=(column.title) { ((column.cell)(row)) } }
                            td data-title="" { (actions(row)) }
                        }
                    }
                }
            } }
            p .pages {
                span { @if rows.len() < all.len() { (rows.len()) " of " } (counted(all.len(), self.what)) }
                @if page > 1 { a href=(view(visit, sort, page - 1)) rel="prev" { "Previous" } }
                @if pages > 1 { span { "page " (page) " of " (pages) } }
                @if page < pages { a href=(view(visit, sort, page + 1)) rel="next" { "Next" } }
            }
        }
    }
}

/// Renders a column's title as a link that sorts by it, or reverses that order.
fn heading<T>(visit: &PageRequest, column: &Column<T>, sample: &T) -> Html {
    let sort = visit.value("sort");
    let descends = matches!((column.order)(sample), Order::Number(_)) != sort.starts_with('-');
    let direction = if descends { "descending" } else { "ascending" };
    let next = if sort == column.name { format!("-{sort}") } else { column.name.to_owned() };
    html! {
        th scope="col" aria-sort=[(sort.trim_start_matches('-') == column.name).then_some(direction)] {
            a href=(view(visit, &next, 1)) { (column.title) }
        }
    }
}

/// Returns the relative URL of another order or page, with the same filters.
fn view(visit: &PageRequest, sort: &str, page: usize) -> String {
    let page = page.to_string();
    let filters = visit.values.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let filters = filters.filter(|(name, _)| !["sort", "page"].contains(name));
    address("", &Vec::from_iter(filters.chain([("sort", sort), ("page", &page)])))
}
