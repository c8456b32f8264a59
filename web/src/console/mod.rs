//! The web console: HTML pages rendered on the server from the master's current state. With JavaScript they update live,
//! and only a guest's screen needs it.
//!
//! Each module uses only those above it:
//!
//! | module | contents |
//! |---|---|
//! | `sessions`, `rights`, `assets` | login sessions; a user's roles; the embedded style sheet and scripts |
//! | `data` | queries, the cache of slow ones, and the history of resource use |
//! | `request` | a user's request, with its form values |
//! | `ui` | the layout, tables, graphs and status badges |
//! | `actions` | the table of operations, with their forms |
//! | `pages` | one file for each page |
//! | `live` | server-sent updates of pages |
//! | `guest`, `book` | screens and serial consoles; the built manual |
//! | `login`, `sso`, `routes`, `router` | authentication, the route table, origin checks and dispatch |

mod actions;
mod assets;
mod book;
mod data;
mod guest;
mod live;
mod login;
mod pages;
mod request;
mod rights;
mod router;
mod routes;
mod second_factor;
mod sessions;
mod sso;
mod ui;

pub(crate) use self::{
    router::{Console, is_for_people},
    routes::ROUTES,
    sessions::is_from_here,
};
