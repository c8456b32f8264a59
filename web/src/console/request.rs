//! A request for a page: the user on whose behalf the master is queried, and the query or form values.

use std::{str::FromStr, sync::Arc};

use muster_client::Master;
use muster_core::amounts;
use muster_proto::transport::Role;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::{
    data::{Shared, Source},
    rights::Roles,
};
use crate::{answer::Refusal, auth::User};

/// Names and values: those of a URL, or of a form that was sent.
pub(crate) type Values = Vec<(String, String)>;

/// A logged-in user's request for a page.
#[derive(Clone)]
pub(crate) struct PageRequest {
    pub(crate) user: User,
    /// The role that selects the buttons: the user's highest, until [`PageRequest::within`] narrows it.
    pub(crate) role: Role,
    pub(crate) data: Source,
    pub(crate) values: Values,
}

impl PageRequest {
    pub(crate) async fn new(
        master: &Master,
        shared: &Arc<Shared>,
        user: &User,
        values: Values,
    ) -> Result<Self, Refusal> {
        let data = Source::open(master, user, shared.clone()).await?;
        Ok(Self { user: user.clone(), role: data.rights.roles.highest(), data, values })
    }

    pub(crate) fn roles(&self) -> &Roles {
        &self.data.rights.roles
    }

    /// Returns the request with the user's role for the objects of a project.
    pub(crate) fn within(&self, project: &str) -> Self {
        Self { role: self.roles().within(project), ..self.clone() }
    }

    /// Returns the request with the user's role on the whole cluster.
    pub(crate) fn on_cluster(&self) -> Self {
        Self { role: self.roles().cluster, ..self.clone() }
    }

    /// Returns the request with the user's role for an instance.
    pub(crate) async fn for_instance(&self, name: &str) -> Result<Self, Refusal> {
        if self.roles().projects.is_empty() {
            return Ok(self.on_cluster());
        }
        Ok(self.within(&self.data.instance(name).await?.project))
    }

    /// The last value of a name; empty for none.
    pub(crate) fn value(&self, name: &str) -> &str {
        let known = self.values.iter().rev().find(|(known, _)| known == name);
        known.map(|(_, value)| value.trim()).unwrap_or_default()
    }

    /// Whether it has a value at all.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.values.iter().any(|(known, _)| known == name)
    }

    pub(crate) fn text(&self, name: &str) -> Option<String> {
        Some(self.value(name).to_owned()).filter(|value| !value.is_empty())
    }

    pub(crate) fn switch(&self, name: &str) -> bool {
        !self.value(name).is_empty()
    }

    /// Returns the words of all values of a name. Commas separate them too.
    pub(crate) fn words(&self, name: &str) -> Vec<String> {
        let values = self.values.iter().filter(|(known, _)| known == name);
        values
            .flat_map(|(_, value)| value.split(','))
            .flat_map(str::split_whitespace)
            .map(str::to_owned)
            .collect()
    }

    pub(crate) fn number<N: FromStr>(&self, name: &str) -> Result<Option<N>, Refusal> {
        let wrong = |_| Refusal::bad(format!("{name} is {:?}; it must be a whole number", self.value(name)));
        self.text(name).map(|value| value.parse().map_err(wrong)).transpose()
    }

    /// Parses a size with an optional unit into MiB.
    pub(crate) fn size(&self, name: &str) -> Result<Option<u64>, Refusal> {
        let wrong = |why| Refusal::bad(format!("{name} is {:?}: {why}", self.value(name)));
        self.text(name).map(|value| amounts::size(&value).map_err(wrong)).transpose()
    }

    /// Returns the form's name for a new image. A member of one project need not type that project and the dot.
    pub(crate) fn image_name(&self) -> String {
        let name = self.value("name");
        match Vec::from_iter(self.roles().operated())[..] {
            [project] if self.roles().is_restricted() && !name.starts_with(&format!("{project}.")) => {
                format!("{project}.{name}")
            }
            _ => name.to_owned(),
        }
    }

    pub(crate) fn may_change(&self) -> bool {
        self.role >= Role::Operator
    }

    pub(crate) fn require_operator(&self) -> Result<(), Refusal> {
        let refusal = || Refusal::forbidden(format!("{} has read-only access", self.data.rights.name));
        self.may_change().then_some(()).ok_or_else(refusal)
    }
}

/// Percent-encodes a text for a path segment or a query value.
pub(crate) fn encoded(text: &str) -> String {
    /// Everything but the unreserved characters of RFC 3986.
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// An address with what stands behind its question mark; empty values are left out.
pub(crate) fn address(path: &str, values: &[(&str, &str)]) -> String {
    let values = values.iter().filter(|(_, value)| !value.is_empty());
    let query: Vec<String> =
        values.map(|(name, value)| format!("{}={}", encoded(name), encoded(value))).collect();
    if query.is_empty() { path.to_owned() } else { format!("{path}?{}", query.join("&")) }
}
