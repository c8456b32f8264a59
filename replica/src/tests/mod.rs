//! The storage by the library's own suite, the library by a simulated group, and this crate by real members in one process.

mod failures;
mod group;
mod membership;
mod rates;
mod releases;
#[path = "../../../tests/seeds.rs"]
mod seeds;
mod simulation;
mod storage;
mod store;
