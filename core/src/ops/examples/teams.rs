//! Examples with a project.

use uuid::Uuid;

use crate::{
    access::{CallerKind, Grantee, Grants, Project, Record, Rights, Secret, Subject, Token, User},
    certificates::ClientRole,
    model::Cluster,
};

/// The UUID of the project `blue`.
pub const BLUE: Uuid = Uuid::from_u128(0xb1e);

/// Parses a name of any kind.
pub fn label<T: TryFrom<String, Error: std::fmt::Debug>>(text: &str) -> T {
    text.to_owned().try_into().expect("an example has a valid name")
}

/// Returns a cluster with the empty project `blue`, its operator `alice`, and her token `ci`.
pub fn with_team() -> Cluster {
    let subject = Subject { kind: CallerKind::Password, name: "alice".to_owned() };
    let (grantee, rights) =
        (Grantee { is_group: false, subject }, Rights::of(Some(BLUE), Some(ClientRole::Operator)));
    let records = vec![
        Record::Project(Project::new(BLUE, label("blue"))),
        Record::User(User::new(label("alice"), Uuid::max())),
        Record::Token(Token {
            user: label("alice"),
            name: label("ci"),
            secret_sha256: Secret("0".repeat(64)),
            role: None,
            project: Some(BLUE),
            created_ms: 0,
            expires_ms: u64::MAX,
            creator: None,
        }),
        Record::Grants(Grants { grantee, rights }),
    ];
    Cluster { access: records.into(), ..super::cluster() }
}
