//! The building blocks of pages. Text reaches a page only through `maud`, which escapes it.

pub(crate) mod graph;
mod layout;
mod list;
pub(crate) mod status;
mod widgets;
pub(crate) mod words;

pub(crate) use self::{
    layout::{Page, Tab, document, markup_for, plain, redirect},
    list::{Column, List, Order},
    widgets::{
        Severity, badge, capitalized, error, facts, is_empty, link, links, loaded, message, moment, name,
        section, table, tags, text, title, usage, utc,
    },
};
