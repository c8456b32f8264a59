//! Access control: who calls, and what they may see and do.
//!
//! The master authenticates a [`Caller`]. [`Access::rights_of`] adds up its grants, and [`decide`] compares those
//! [`Rights`] with what a method or an operation needs. A caller whose role comes from a project is *confined*.

mod caller;
mod claims;
mod credentials;
mod directory;
mod project;
mod quota;
mod rights;
mod separation;

pub use self::{
    caller::{Caller, CallerKind, Subject},
    claims::OidcIdentity,
    credentials::{LoginPolicy, OidcProvider, Secret, Token, User},
    directory::{Access, Grantee, Grants, Key, Record},
    project::{Ability, Allowed, DEFAULT_PROJECT, Project, ProjectRef},
    quota::{Quota, Resource, Usage},
    rights::{Denial, Need, Principal, Rights, decide},
};
