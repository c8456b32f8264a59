//! The data that pages show.

pub(crate) mod cache;
mod health;
pub(crate) mod history;
mod queries;
mod shared;
mod surveys;

pub(crate) use self::{
    queries::Source,
    shared::Shared,
    surveys::{FullCheck, Plan},
};
