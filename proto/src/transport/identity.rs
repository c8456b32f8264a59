//! The identity in a certificate: one URI in its subject alternative names, never an address or a host name.
//!
//! The forms are `muster:<cluster>/node/<node>`, `muster:<cluster>/master/<node>` and
//! `muster:<cluster>/client/<client>/<role>`, the last optionally followed by `/gateway`. A master certificate that
//! release 5759b74 signed has `/<epoch>` after its node.
use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use uuid::Uuid;
use x509_parser::extensions::GeneralName;

use super::roles::{ClientRole, Role};

/// The name that every master's certificate carries, whatever address the master is reached by. It says nothing about which master
/// it is: that is for the URI.
pub const MASTER_DNS_NAME: &str = "muster-master";

/// The identity of a certificate's holder.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Identity {
    /// The cluster whose CA signed it.
    pub cluster: Uuid,
    /// The holder within the cluster.
    pub kind: IdentityKind,
}

/// The holder of a certificate within its cluster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum IdentityKind {
    /// A node daemon.
    Node {
        /// The node.
        node: Uuid,
    },
    /// A master daemon.
    Master {
        /// The node it runs on.
        node: Uuid,
    },
    /// A person or program that uses the cluster from outside.
    Client {
        /// The client.
        client: Uuid,
        /// What it may do.
        role: ClientRole,
        /// Whether it may ask for people who have logged in to it.
        is_gateway: bool,
    },
}

/// The reason why a certificate has no valid cluster identity.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum IdentityError {
    /// The text is not in one of the three forms.
    #[error("{0:?} is not the identity of a cluster member")]
    Malformed(String),
    /// The certificate can't be parsed.
    #[error("the certificate is malformed")]
    Certificate,
    /// The certificate has none or several subject alternative names.
    #[error("the certificate has {0} subject alternative names, but a cluster's CA issues exactly one")]
    NotOneName(usize),
    /// The only subject alternative name is no URI.
    #[error("the certificate's subject alternative name is not a URI")]
    NotUri,
}

impl Identity {
    /// A node daemon's identity.
    pub fn node(cluster: Uuid, node: Uuid) -> Self {
        Self { cluster, kind: IdentityKind::Node { node } }
    }

    /// A master daemon's identity.
    pub fn master(cluster: Uuid, node: Uuid) -> Self {
        Self { cluster, kind: IdentityKind::Master { node } }
    }

    /// A remote client's identity.
    pub fn client(cluster: Uuid, client: Uuid, role: ClientRole) -> Self {
        Self { cluster, kind: IdentityKind::Client { client, role, is_gateway: false } }
    }

    /// That of a client which may ask for people who have logged in to it.
    pub fn gateway(cluster: Uuid, client: Uuid, role: ClientRole) -> Self {
        Self { cluster, kind: IdentityKind::Client { client, role, is_gateway: true } }
    }

    /// The role that the certificate claims. Whether it is still accepted is for [`super::Admission`] to say.
    pub fn role(&self) -> Role {
        match self.kind {
            IdentityKind::Node { .. } => Role::Node,
            IdentityKind::Master { .. } => Role::Master,
            IdentityKind::Client { role, .. } => role.into(),
        }
    }

    /// Reads the identity from a certificate in DER.
    pub fn from_certificate(der: &[u8]) -> Result<Self, IdentityError> {
        let (_, certificate) =
            x509_parser::parse_x509_certificate(der).map_err(|_| IdentityError::Certificate)?;
        let names = certificate.subject_alternative_name().map_err(|_| IdentityError::Certificate)?;
        let names = names.map(|extension| extension.value.general_names.as_slice()).unwrap_or_default();
        let [name, more @ ..] = names else { return Err(IdentityError::NotOneName(0)) };
        let GeneralName::URI(uri) = name else { return Err(IdentityError::NotUri) };
        let identity = master_with_epoch(uri).map_or_else(|| uri.parse(), Ok)?;
        let for_clients =
            |name: &GeneralName<'_>| matches!(name, GeneralName::DNSName(_) | GeneralName::IPAddress(_));
        let master = matches!(identity.kind, IdentityKind::Master { .. });
        if !(more.is_empty() || master && more.iter().all(for_clients)) {
            return Err(IdentityError::NotOneName(names.len()));
        }
        Ok(identity)
    }

    /// The DNS name that stands beside the identity: clients that were not written here check a name and nothing else.
    pub(super) fn dns_name(&self) -> Option<&'static str> {
        match self.kind {
            IdentityKind::Master { .. } => Some(MASTER_DNS_NAME),
            IdentityKind::Node { .. } | IdentityKind::Client { .. } => None,
        }
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "muster:{}/", self.cluster)?;
        match &self.kind {
            IdentityKind::Node { node } => write!(f, "node/{node}"),
            IdentityKind::Master { node } => write!(f, "master/{node}"),
            IdentityKind::Client { client, role, is_gateway } => {
                let mark = if *is_gateway { "/gateway" } else { "" };
                write!(f, "client/{client}/{role}{mark}")
            }
        }
    }
}

impl FromStr for Identity {
    type Err = IdentityError;

    fn from_str(text: &str) -> Result<Self, IdentityError> {
        // Other spellings of the same identity (capitals, leading zeros) would be two names for one holder:
        // only the spelling that we write is read.
        match parse(text) {
            Some(identity) if identity.to_string() == text => Ok(identity),
            Some(_) | None => Err(IdentityError::Malformed(text.chars().take(200).collect())),
        }
    }
}

fn master_with_epoch(text: &str) -> Option<Identity> {
    let (identity, epoch) = text.rsplit_once('/')?;
    epoch.parse::<u64>().ok()?;
    identity.parse().ok().filter(|identity: &Identity| identity.role() == Role::Master)
}

fn parse(text: &str) -> Option<Identity> {
    let mut parts = text.strip_prefix("muster:")?.split('/');
    let cluster = parts.next()?.parse().ok()?;
    let kind = match parts.next()? {
        "node" => IdentityKind::Node { node: parts.next()?.parse().ok()? },
        "master" => IdentityKind::Master { node: parts.next()?.parse().ok()? },
        "client" => {
            let (client, role) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
            // Anything else is no mark, and differs from what it is compared with.
            IdentityKind::Client { client, role, is_gateway: parts.next().is_some() }
        }
        _ => return None,
    };
    parts.next().is_none().then_some(Identity { cluster, kind })
}

/// SHA-256 of a certificate's DER, or of the public key in it, written as 64 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Fingerprint([u8; 32]);

/// An invalid fingerprint.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a fingerprint must be 64 lower-case hexadecimal digits")]
pub struct FingerprintError;

impl Fingerprint {
    /// The fingerprint of a certificate in DER.
    pub fn of(der: &[u8]) -> Self {
        Self(Sha256::digest(der).into())
    }

    /// The fingerprint of the public key in a certificate in DER; the same in all certificates for that key.
    pub fn of_key(der: &[u8]) -> Result<Self, IdentityError> {
        let (_, certificate) =
            x509_parser::parse_x509_certificate(der).map_err(|_| IdentityError::Certificate)?;
        Ok(Self::of(certificate.public_key().raw))
    }
}

impl Fingerprint {
    /// As much of it as two people compare, in groups: 128 bits, of which nobody finds a second one.
    pub fn to_compare(&self) -> String {
        let pairs: Vec<String> = self.0.chunks(2).take(8).map(hex::encode).collect();
        pairs.join("-")
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Fingerprint({self})")
    }
}

impl FromStr for Fingerprint {
    type Err = FingerprintError;

    fn from_str(text: &str) -> Result<Self, FingerprintError> {
        let bytes = muster_host::hex_bytes(text).ok_or(FingerprintError)?;
        bytes.try_into().map(Self).map_err(|_| FingerprintError)
    }
}

impl From<Fingerprint> for String {
    fn from(fingerprint: Fingerprint) -> Self {
        fingerprint.to_string()
    }
}

impl TryFrom<String> for Fingerprint {
    type Error = FingerprintError;

    fn try_from(text: String) -> Result<Self, FingerprintError> {
        text.parse()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const C: &str = "00000000-0000-0000-0000-0000000000c1";
    const N: &str = "0a000000-0000-0000-0000-0000000000a2";

    #[test]
    fn identities_are_read_as_they_are_written() {
        let (cluster, other) = (C.parse().unwrap(), N.parse().unwrap());
        for identity in [
            Identity::node(cluster, other),
            Identity::master(cluster, other),
            Identity::client(cluster, other, ClientRole::Operator),
            Identity::gateway(cluster, other, ClientRole::Operator),
        ] {
            assert_eq!(identity.to_string().parse(), Ok(identity));
        }
    }

    #[test]
    fn only_the_exact_spelling_is_read() {
        for text in [
            "".to_owned(),
            format!("muster:{C}"),
            format!("muster:{C}/node"),
            format!("muster:{C}/node/{N}/"),
            format!("muster:{C}/node/{N}/1"),
            format!("Muster:{C}/node/{N}"),
            format!("muster:{C}/Node/{N}"),
            format!("muster:{C}/node/{}", N.to_uppercase()),
            format!("muster:{C}/node/{}", N.replace('-', "")),
            format!("muster:{C}/master/{N}/1"),
            format!("muster:{C}/client/{N}/node"),
            format!("muster:{C}/client/{N}/master"),
            format!("muster:{C}/client/{N}/none"),
            format!("muster:{C}/client/{N}/Admin"),
            format!("muster:{C}/client/{N}/admin/"),
            format!("muster:{C}/client/{N}/admin/gate"),
            format!("muster:{C}/client/{N}/admin/gateway/gateway"),
            format!(" muster:{C}/node/{N}"),
        ] {
            assert_eq!(text.parse::<Identity>(), Err(IdentityError::Malformed(text.clone())));
        }
    }

    #[test]
    fn only_a_master_may_have_an_epoch_behind_its_identity() {
        let master = Identity::master(C.parse().unwrap(), N.parse().unwrap());
        assert_eq!(master_with_epoch(&format!("{master}/7")), Some(master.clone()));
        for text in [master.to_string(), format!("{master}/x"), format!("muster:{C}/node/{N}/7")] {
            assert_eq!(master_with_epoch(&text), None, "{text}");
        }
    }

    #[test]
    fn fingerprints_are_read_as_they_are_written() {
        let fingerprint = Fingerprint::of(b"");
        let text = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
        assert_eq!(fingerprint.to_string(), text);
        assert_eq!(fingerprint.to_compare(), "e3b0-c442-98fc-1c14-9afb-f4c8-996f-b924");
        assert_eq!(text.parse(), Ok(fingerprint));
        assert_eq!(serde_json::from_str::<Fingerprint>(&format!("{text:?}")).unwrap(), fingerprint);
        for wrong in ["", &text[1..], &text.to_uppercase(), &text.replace('e', "+"), &text.replace('e', "é")]
        {
            assert_eq!(wrong.parse::<Fingerprint>(), Err(FingerprintError));
        }
    }
}
