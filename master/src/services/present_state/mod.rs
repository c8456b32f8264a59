//! `gnt-hooks audit` and `gnt-hooks run --present`, which show the existing instances to scripts.

mod audit;
mod events;
mod replay;
mod service;

pub(super) use self::service::PresentStates;
