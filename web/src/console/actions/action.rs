//! The description of an action, and its buttons.

use maud::{Html, html};
use muster_core::ops::{Operation as _, OsCapture, OsRemove, RequiredRole, Row};
use muster_proto::{transport::Role, v1::operation::Operation};

use super::{
    access::{ADD_TOKEN, EDIT_USER, SET_POLICY},
    forms::{Field, Kind},
};
use crate::{
    answer::Refusal,
    console::{
        request::{PageRequest, address, encoded},
        ui::Tab,
    },
};

/// The place of an action's page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Below one of the tab's objects, as in `/console/instances/web1/migrate`.
    Object(Tab),
    /// At the top, as in `/console/new-instance`.
    Cluster(Tab),
}

/// An operation that the console offers, with its form.
pub(crate) struct Action {
    pub(super) scope: Scope,
    /// The last part of its URL.
    pub(crate) name: &'static str,
    pub(crate) title: &'static str,
    /// Its effect.
    pub(super) about: &'static str,
    /// Whether it stops guests or deletes something.
    pub(crate) is_harsh: bool,
    pub(super) row: &'static Row,
    pub(super) fields: &'static [Field],
    /// Builds the operation from the object's name and the form.
    pub(super) operation: fn(String, &PageRequest) -> Result<Operation, Refusal>,
}

impl Action {
    pub(crate) fn is_permitted(&self, visit: &PageRequest) -> bool {
        let manages_members = visit.role.is_admin() || !visit.roles().administered.is_empty();
        match self.row.required_role {
            RequiredRole::Team(_) => visit.may_change(),
            // Groups and the status are not the user's own to change.
            RequiredRole::Owner => {
                manages_members || visit.data.rights.is_stored && self.name != EDIT_USER.name
            }
            RequiredRole::Operator => visit.roles().cluster >= Role::Operator,
            // Pages offer these only where the project may have its own images.
            RequiredRole::Admin
                if [&OsCapture::ROW, &OsRemove::ROW].contains(&self.row) && visit.roles().is_restricted() =>
            {
                visit.may_change()
            }
            RequiredRole::Admin
                if self.scope == Scope::Cluster(Tab::ACCESS) && self.name != SET_POLICY.name =>
            {
                manages_members
            }
            RequiredRole::Admin if self.scope == Scope::Object(Tab::TRASH) => manages_members,
            RequiredRole::Admin => visit.role.is_admin(),
            RequiredRole::Local => false,
        }
    }

    /// Whether it handles a password or a token. Such a form has no preview, which is fetched by its URL.
    pub(super) fn has_secret(&self) -> bool {
        self.name == ADD_TOKEN.name
            || self.fields.iter().flat_map(Field::members).any(|field| matches!(field.kind, Kind::Password))
    }

    pub(crate) fn has_object(&self) -> bool {
        matches!(self.scope, Scope::Object(_))
    }

    pub(super) fn address(&self, object: &str) -> String {
        match self.scope {
            Scope::Object(tab) => format!("{}/{}/{}", tab.path, encoded(object), self.name),
            Scope::Cluster(_) => format!("/console/{}", self.name),
        }
    }

    /// Returns the URL of its page for several instances.
    pub(crate) fn selection_address(&self) -> String {
        format!("/console/selection/{}", self.name)
    }

    /// Renders a link to its page, unless the user lacks the role.
    pub(crate) fn button(&self, visit: &PageRequest, object: &str) -> Html {
        self.button_with(visit, object, self.title, &[])
    }

    /// Renders the same with another label, and with values for its form.
    pub(crate) fn button_with(
        &self,
        visit: &PageRequest,
        object: &str,
        label: &str,
        values: &[(&str, &str)],
    ) -> Html {
        html! {
            @if self.is_permitted(visit) { a .button .danger[self.is_harsh] href=(address(&self.address(object), values)) { (label) } }
        }
    }

    /// Renders the command that does the same, for an operator who lacks the role.
    pub(crate) fn admin_note(&self, visit: &PageRequest) -> Html {
        html! {
            @if visit.roles().cluster >= Role::Operator && !self.is_permitted(visit) {
                p .more { "“" (self.title) "” needs the role admin. On the master, root can run " code { (self.row.command) } "." }
            }
        }
    }
}
