//! The rules that are applied to every operation, whatever it is. They may name operations, and no operation uses them.
//!
//! [`authorize`], `confinement` and `delegation` judge the caller. [`prepare`] checks and plans an operation for the engine, and
//! [`plan_rules`] applies the other modules to its plan.

pub(super) mod authorize;
mod confinement;
pub(super) mod delegation;
pub(super) mod instance_policy;
mod narrowing;
mod object;
pub(super) mod plan_rules;
pub(super) mod prepare;
mod project_rules;
mod standbys;
mod trash;
mod unconfirmed;
