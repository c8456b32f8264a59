//! The web console: HTML pages rendered on the server from the master's current state. With JavaScript they update live,
//! and only a guest's screen needs it.
//!
//! Each module uses only those above it:
//!
//! | module | contents |
//! |---|---|
//! | `sessions`, `assets` | login sessions; the embedded style sheet and scripts |
//! | `data` | queries, the cache of slow ones, and the history of resource use |
//! | `request` | a user's request, with its form values |
//! | `ui` | the layout, tables, graphs and status badges |
//! | `actions` | the table of operations, with their forms |
//! | `pages` | one file for each page |
//! | `live` | server-sent updates of pages |
//! | `guest` | screens and serial consoles |
//! | `login`, `router` | authentication, origin checks and dispatch |

mod actions;
mod assets;
mod data;
mod guest;
mod live;
mod login;
mod pages;
mod request;
mod router;
mod sessions;
mod ui;

pub(crate) use self::{
    router::{Console, is_for_people},
    sessions::is_from_here,
};
