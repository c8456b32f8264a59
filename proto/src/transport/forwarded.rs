//! Requests made on behalf of another user: by a master candidate for a user on its host, or by a gateway for a logged-in
//! user.

use http::HeaderValue;

use super::roles::{ClientRole, Role};

/// The metadata that says for whom; only that of another candidate or a gateway counts.
pub const FORWARDED: &str = "muster-forwarded";
/// The value of [`FORWARDED`] beside a token. Releases before 0.3.0 ignore tokens, and would use the sender's own role;
/// they refuse this value.
pub const WITH_TOKEN: &str = "token";
/// The metadata by which a gateway reports its user's IP address.
pub const CLIENT_ADDRESS: &str = "muster-client-address";

/// The user on whose behalf a request is forwarded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Forwarded {
    /// What that user may do on that host.
    pub role: Role,
    /// That user's name there.
    pub user: String,
    /// That host's node.
    pub node: String,
}

impl Forwarded {
    /// As it stands in the metadata.
    pub fn to_value(&self) -> HeaderValue {
        // A name that can't stand there is nobody's.
        HeaderValue::from_bytes(format!("{} {} {}", self.role, self.node, self.user).as_bytes())
            .unwrap_or_else(|_| HeaderValue::from_static("none none nobody"))
    }

    /// Reads it; `None` for what nobody writes.
    pub fn read(value: &HeaderValue) -> Option<Self> {
        // Names need not be ASCII.
        let (role, rest) = str::from_utf8(value.as_bytes()).ok()?.split_once(' ')?;
        let (node, user) = rest.split_once(' ')?;
        let role: ClientRole = role.parse().ok()?;
        Some(Self { role: role.into(), user: user.to_owned(), node: node.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_person_may_be_is_passed_on() {
        let root = Forwarded { role: Role::Admin, user: "root".to_owned(), node: "node2".to_owned() };
        assert_eq!(Forwarded::read(&root.to_value()), Some(root.clone()));
        let other = Forwarded { user: "jürgen".to_owned(), ..root.clone() };
        assert_eq!(Forwarded::read(&other.to_value()), Some(other));
        for role in [Role::None, Role::Node, Role::Master] {
            assert_eq!(Forwarded::read(&Forwarded { role, ..root.clone() }.to_value()), None);
        }
        assert_eq!(Forwarded::read(&Forwarded { user: "a\nb".to_owned(), ..root }.to_value()), None);
    }
}
