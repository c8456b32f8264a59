//! The types and functions from which operations are built. Nothing here uses a particular operation.
//!
//! - A check uses [`lookup`] (objects by name), [`addresses`], [`allocation`], [`guest`] (parameters) and [`placing`].
//! - A [`plan`] is assembled from [`plan_parts`], [`volumes`] and [`mirroring`]. [`effects`] derives what it does.
//! - [`hooks`] has the nodes and variables of an operation's scripts.

pub(super) mod addresses;
pub(super) mod admin_settings;
pub(super) mod allocation;
pub(super) mod condition;
pub(super) mod context;
pub(crate) mod effects;
pub(super) mod guest;
pub(super) mod hooks;
pub(super) mod lookup;
pub(super) mod mirroring;
pub(super) mod offline_primary;
pub(super) mod pending_addresses;
pub(super) mod placing;
pub(super) mod plan;
pub(crate) mod plan_parts;
pub(super) mod planned_trash;
pub(super) mod precondition;
pub(super) mod project_move;
pub(super) mod properties;
pub(super) mod protection;
pub(super) mod replica_check;
pub(crate) mod standbys;
pub(crate) mod survivors;
pub(super) mod trash;
pub(super) mod volumes;
