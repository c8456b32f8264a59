//! Conversions of callers, projects, credentials and grants.

use std::{collections::HashMap, net::IpAddr};

use muster_core::{
    access::{Allowed, Caller, Grants, OidcProvider, Project, Resource, Secret, Subject, Token, Usage, User},
    certificates::ClientRole,
    model::Cluster,
    names::is_none,
    ops::ProjectSettings,
    params::REDACTED,
};

use super::{WireError, fields, message::Field};
use crate::v1;

const LINE_BYTES_MAX: usize = 1024;
const CA_BYTES_MAX: usize = 64 * 1024;
const SCOPES_MAX: usize = 32;

pub fn subject(field: &'static str, text: &str) -> Result<Subject, WireError> {
    Subject::parse(text).ok_or_else(|| WireError::wrong(field, text, Subject::EXPECTED))
}

pub fn role(field: &'static str, text: &str) -> Result<ClientRole, WireError> {
    ClientRole::parse(&fields::present(field, text)?.to_ascii_lowercase())
        .ok_or_else(|| WireError::wrong(field, text, "expected reader, operator or admin"))
}

/// Returns a role's name, which is empty for none.
pub fn role_name(role: Option<ClientRole>) -> String {
    role.write().unwrap_or_default()
}

fn line(field: &'static str, text: String) -> Result<String, WireError> {
    if text.len() > LINE_BYTES_MAX || text.contains(char::is_control) {
        return Err(WireError::wrong(field, &text, "expected one line of at most 1024 bytes"));
    }
    Ok(text)
}

impl From<&Caller> for v1::Caller {
    fn from(caller: &Caller) -> Self {
        let Caller { kind, name, groups, role, address, gateway, login_user } = caller.clone();
        v1::Caller {
            kind: kind.as_str().to_owned(),
            name,
            groups,
            role: role_name(role),
            address,
            gateway,
            login_user,
        }
    }
}

/// An error does not repeat the value, which may be the password itself.
impl Field for Secret {
    type Wire = String;
    fn read(field: &'static str, wire: String) -> Result<Self, WireError> {
        let (is_valid, right) = if field.ends_with("sha256") {
            let is_hex = wire.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
            (is_hex && wire.len() == 64, "expected 64 hexadecimal digits in lower case")
        } else {
            (
                muster_host::web::check_argon2(&wire).is_ok(),
                "expected an Argon2 PHC string with at most 256 MiB and 10 passes",
            )
        };
        is_valid.then_some(Secret(wire)).ok_or_else(|| WireError::wrong(field, REDACTED, right))
    }
    fn write(self) -> String {
        self.0
    }
}

impl<T: Field<Wire = String> + Ord> Field for Allowed<T> {
    type Wire = v1::AllowedNames;
    fn read(field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        match (wire.all, wire.names.first()) {
            (true, None) => Ok(Allowed::All),
            (true, Some(name)) => Err(WireError::wrong(field, name, "expected either all or names")),
            (false, _) => Ok(Allowed::Only(Vec::<T>::read(field, wire.names)?.into_iter().collect())),
        }
    }
    fn write(self) -> Self::Wire {
        match self {
            Allowed::All => v1::AllowedNames { all: true, names: Vec::new() },
            Allowed::Only(names) => v1::AllowedNames { all: false, names: Vec::from_iter(names).write() },
        }
    }
}

fn limit((name, value): (&String, &String)) -> Result<(Resource, Option<u64>), WireError> {
    let resource = Resource::ALL.into_iter().find(|it| it.as_str() == name);
    let resource = resource.ok_or_else(|| {
        WireError::wrong(
            "quota",
            name,
            "expected instances, vcpus, memory_mib, disk_mib, image_mib or backup_mib",
        )
    })?;
    let limit = (!is_none(value)).then(|| value.parse()).transpose();
    Ok((resource, limit.map_err(|_| WireError::wrong("quota", value, "expected a number or none"))?))
}

impl Field for ProjectSettings {
    type Wire = Option<v1::ProjectSettings>;
    fn read(_field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        let v1::ProjectSettings {
            description,
            quota,
            networks,
            pools,
            images,
            node_groups,
            remotes,
            abilities,
        } = wire.unwrap_or_default();
        Ok(ProjectSettings {
            description: description.map(|text| line("description", text)).transpose()?,
            quota: quota.iter().map(limit).collect::<Result<_, _>>()?,
            networks: Field::read("networks", networks)?,
            pools: Field::read("pools", pools)?,
            images: Field::read("images", images)?,
            node_groups: Field::read("node_groups", node_groups)?,
            remotes: Field::read("remotes", remotes)?,
            abilities: Field::read("abilities", abilities)?,
        })
    }
    fn write(self) -> Self::Wire {
        let text = |limit: Option<u64>| limit.map_or("none".to_owned(), |limit| limit.to_string());
        Some(v1::ProjectSettings {
            description: self.description,
            quota: HashMap::from_iter(
                self.quota.iter().map(|(it, limit)| (it.as_str().to_owned(), text(*limit))),
            ),
            networks: self.networks.write(),
            pools: self.pools.write(),
            images: self.images.write(),
            node_groups: self.node_groups.write(),
            remotes: self.remotes.write(),
            abilities: self.abilities.write(),
        })
    }
}

fn issuer(text: String) -> Result<String, WireError> {
    let is_loopback = |host: &str| {
        host == "localhost" || host.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    };
    let is_secure = text.parse().is_ok_and(|url: http::Uri| match url.scheme_str() {
        Some("http") => url.host().is_some_and(is_loopback),
        scheme => scheme == Some("https"),
    });
    if !is_secure || text.contains(['?', '#', '@']) {
        return Err(WireError::wrong(
            "issuer",
            &text,
            "expected an https URL, or http on loopback, without a user or a query",
        ));
    }
    line("issuer", text)
}

fn ca_pem(text: String) -> Result<String, WireError> {
    let blocks = pem::parse_many(&text).unwrap_or_default();
    if text.len() > CA_BYTES_MAX || blocks.is_empty() || blocks.iter().any(|it| it.tag() != "CERTIFICATE") {
        let size = format!("{} bytes", text.len());
        return Err(WireError::wrong("ca_pem", &size, "expected only PEM certificates, at most 64 KiB"));
    }
    Ok(text)
}

impl Field for OidcProvider {
    type Wire = v1::OidcProvider;
    fn read(_field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        let claim = |field, text: String, default: &str| {
            line(field, if text.is_empty() { default.to_owned() } else { text })
        };
        let hidden =
            |_| WireError::wrong("client_secret", REDACTED, "expected one line of at most 1024 bytes");
        fields::present("client_id", &wire.client_id)?;
        fields::count("scopes", wire.scopes.len(), SCOPES_MAX, "expected at most 32")?;
        fields::count("other_audiences", wire.other_audiences.len(), SCOPES_MAX, "expected at most 32")?;
        let words = |field, texts: Vec<String>| {
            texts.iter().map(|it| line(field, it.trim().to_owned())).collect::<Result<Vec<_>, _>>()
        };
        Ok(OidcProvider {
            issuer: issuer(wire.issuer)?,
            client_id: line("client_id", wire.client_id)?,
            client_secret: wire
                .client_secret
                .map(|it| line("client_secret", it))
                .transpose()
                .map_err(hidden)?,
            name_claim: claim("name_claim", wire.name_claim, "sub")?,
            groups_claim: claim("groups_claim", wire.groups_claim, "groups")?,
            scopes: words("scopes", wire.scopes)?,
            ca_pem: wire.ca_pem.map(ca_pem).transpose()?,
            other_audiences: words("other_audiences", wire.other_audiences)?,
            trust_email: wire.trust_email,
            lowercase_names: wire.lowercase_names,
            no_userinfo: wire.no_userinfo,
            require_groups: wire.require_groups,
        })
    }
    fn write(self) -> Self::Wire {
        v1::OidcProvider {
            issuer: self.issuer,
            client_id: self.client_id,
            client_secret: self.client_secret,
            name_claim: self.name_claim,
            groups_claim: self.groups_claim,
            scopes: self.scopes,
            ca_pem: self.ca_pem,
            other_audiences: self.other_audiences,
            trust_email: self.trust_email,
            lowercase_names: self.lowercase_names,
            no_userinfo: self.no_userinfo,
            require_groups: self.require_groups,
        }
    }
}

pub fn provider_info(provider: &OidcProvider) -> v1::OidcProvider {
    OidcProvider { client_secret: None, ..provider.clone() }.write()
}

fn amounts(amount: impl Fn(Resource) -> Option<u64>) -> Option<v1::ProjectAmounts> {
    let [instances, vcpus, memory_mib, disk_mib, image_mib, backup_mib] = Resource::ALL.map(amount);
    Some(v1::ProjectAmounts { instances, vcpus, memory_mib, disk_mib, image_mib, backup_mib })
}

/// Leaves out the objects that have been removed.
fn names<T: Ord>(allowed: &Allowed<T>, name: impl Fn(&T) -> Option<String>) -> Option<v1::AllowedNames> {
    let names = match allowed {
        Allowed::All => Allowed::All,
        Allowed::Only(items) => Allowed::Only(items.iter().filter_map(name).collect()),
    };
    Some(names.write())
}

pub fn project_info(cluster: &Cluster, project: &Project, backup_mib: u64) -> v1::ProjectInfo {
    let used: Usage =
        [cluster.usage(project.uuid), Usage::only(Resource::BackupMib, backup_mib)].into_iter().sum();
    let remote = |uuid: &uuid::Uuid| {
        Some(cluster.offsite.remotes.values().find(|it| it.uuid == *uuid)?.name.to_string())
    };
    v1::ProjectInfo {
        name: project.name.to_string(),
        uuid: project.uuid.to_string(),
        description: project.description.clone(),
        quota: amounts(|resource| project.quota.get(&resource).copied()),
        used: amounts(|resource| Some(used.get(resource))),
        networks: names(&project.networks, |uuid| Some(cluster.networks.get(uuid)?.name.to_string())),
        pools: Some(project.pools.clone().write()),
        images: Some(project.images.clone().write()),
        remotes: names(&project.remotes, remote),
        abilities: Some(project.abilities.clone().write()),
        node_groups: names(&project.node_groups, |uuid| Some(cluster.groups.get(uuid)?.name.to_string())),
        ..v1::ProjectInfo::default()
    }
}

pub fn user_info(cluster: &Cluster, user: &User, has_second_factor: bool) -> v1::UserInfo {
    v1::UserInfo {
        name: user.name.to_string(),
        groups: fields::all_texts(user.groups.clone()),
        has_password: user.password_hash.is_some(),
        disabled: user.disabled,
        project: user.project.map(|it| cluster.project_name(it).to_owned()),
        has_second_factor,
        requires_second_factor: cluster.access.requires_second_factor(user),
    }
}

pub fn token_info(cluster: &Cluster, token: &Token, last_used_ms: Option<u64>) -> v1::ApiTokenInfo {
    v1::ApiTokenInfo {
        user: token.user.to_string(),
        name: token.name.to_string(),
        role: token.role.write(),
        project: token.project.map(|it| cluster.project_name(it).to_owned()),
        created_ms: token.created_ms,
        expires_ms: token.expires_ms,
        creator: token.creator.clone().write(),
        last_used_ms,
        suspended: token.is_suspended(),
    }
}

pub fn grant_infos(cluster: &Cluster, grants: &Grants) -> impl Iterator<Item = v1::GrantAdd> {
    grants.rights.granted().map(|(project, role)| v1::GrantAdd {
        subject: grants.grantee.subject.to_string(),
        is_group: grants.grantee.is_group,
        project: project.map(|it| cluster.project_name(it).to_owned()),
        role: role.write(),
    })
}
