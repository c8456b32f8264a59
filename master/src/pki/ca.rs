//! Certificate signing by the master: for nodes, for clients, and for itself.
//!
//! Every signature is stored before the certificate leaves this module's caller: [`Unrecorded`] releases the
//! certificate only to code that writes its record. Every issued certificate is therefore known and pinned, even after
//! a crash. Data certificates are the exception: no service accepts them, so there is nothing to pin or revoke.

use std::net::IpAddr;

use muster_core::{certificates, names::NodeName};
use muster_proto::transport::{
    Ca, ClientRole, Fingerprint, Identity, LEAF_LIFETIME, MASTER_DNS_NAME, PkiError, Signed, TlsState, csr_of,
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::cluster_keys::{KeyError, KeyManager, moment};
use crate::store::{Batch, RecordWriter, WriteError, encode, keys};

/// The record of a signed certificate that is not, or not yet, in the configuration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Issued {
    pub identity: String,
    /// When, in milliseconds since 1970.
    pub issued_ms: u64,
}

/// A certificate whose record is not written yet.
#[derive(Debug)]
#[must_use = "a certificate that is not recorded is never accepted"]
pub struct Unrecorded {
    signed: Signed,
    record: (String, String),
}

impl Unrecorded {
    /// Writes the record, together with other changes, and gives the certificate once that is durable.
    pub async fn record(self, writer: &dyn RecordWriter, mut with: Batch) -> Result<Signed, WriteError> {
        let (key, value) = self.record;
        with.put(key, value);
        writer.write(with).await?;
        Ok(self.signed)
    }

    pub fn fingerprint(&self) -> Fingerprint {
        self.signed.fingerprint
    }

    /// The certificate in PEM, to stand in other records of the same batch.
    pub(crate) fn pem(&self) -> &str {
        &self.signed.pem
    }
}

impl KeyManager {
    /// SHA-256 of the certificate by which new hosts know this master, as tokens carry it.
    pub fn digest(&self) -> Result<Fingerprint, KeyError> {
        Ok(self.held()?.masters_ca().digest())
    }

    /// Signs a node's request.
    pub fn sign_node(&self, csr_der: &[u8], node: Uuid, now_ms: u64) -> Result<Unrecorded, KeyError> {
        self.sign(csr_der, now_ms, |cluster| Identity::node(cluster, node))
    }

    /// Signs a node's request for a data certificate. A node that has the name of masters' certificates gets none.
    pub fn sign_data(
        &self,
        csr_der: &[u8],
        node: &NodeName,
        addresses: &[IpAddr],
        now_ms: u64,
    ) -> Result<Option<String>, KeyError> {
        if !may_have_data_certificate(node) {
            tracing::warn!(%node, "not issuing a data certificate: a node with this name could pass for a master");
            return Ok(None);
        }
        let held = self.held()?;
        Ok(Some(held.ca.sign_data(csr_der, node, addresses, moment(now_ms), LEAF_LIFETIME)?.pem))
    }

    /// Signs a remote client's request.
    pub fn sign_client(
        &self,
        csr_der: &[u8],
        client: Uuid,
        role: certificates::ClientRole,
        is_gateway: bool,
        now_ms: u64,
    ) -> Result<Unrecorded, KeyError> {
        self.sign(csr_der, now_ms, |cluster| identity_of(cluster, client, role, is_gateway))
    }

    /// What this master shows to nodes: a certificate for each master key that one may obey, the newest first.
    pub fn callers(&self, node: Uuid, now_ms: u64) -> Result<Vec<TlsState>, KeyError> {
        let held = self.held()?;
        let (cluster, ca) = (held.keys.cluster, held.masters_ca());
        let (identity, ca_pem) = (Identity::master(cluster, node), ca.certificate_pem());
        let keys = self.master_keys()?.into_iter();
        let certificates = keys.map(|key| {
            let signed = ca.sign(&csr_of(&key)?, &identity, moment(now_ms), LEAF_LIFETIME)?;
            Ok(TlsState::new(&ca_pem, &signed.pem, &key)?)
        });
        certificates.collect()
    }

    /// Days that the CA is still valid.
    ///
    /// # Errors
    /// When there is no CA, or its certificate can't be read.
    pub fn days_left(&self, now_ms: u64) -> Result<i64, KeyError> {
        Ok(self.held()?.ca.validity()?.days_left(moment(now_ms)))
    }

    fn sign(
        &self,
        csr_der: &[u8],
        now_ms: u64,
        identity: impl FnOnce(Uuid) -> Identity,
    ) -> Result<Unrecorded, KeyError> {
        let held = self.held()?;
        let identity = identity(held.keys.cluster);
        let signed = held.ca.sign(csr_der, &identity, moment(now_ms), LEAF_LIFETIME)?;
        let issued = Issued { identity: identity.to_string(), issued_ms: now_ms };
        let record = (keys::issued(&signed.fingerprint), encode(&issued));
        Ok(Unrecorded { signed, record })
    }
}

/// Looks whether a request can be signed, without signing it for anybody: by a CA that is thrown away.
pub(crate) fn check_request(csr_der: &[u8], now_ms: u64) -> Result<(), PkiError> {
    let now = moment(now_ms);
    let nobody = Identity::node(Uuid::nil(), Uuid::nil());
    Ca::create(Uuid::nil(), now)?.sign(csr_der, &nobody, now, time::Duration::ZERO).map(drop)
}

/// Whether a data certificate may have this name: clients that were not written here know masters by theirs.
pub(crate) fn may_have_data_certificate(node: &NodeName) -> bool {
    node.as_str() != MASTER_DNS_NAME
}

/// Whom a client's certificate stands for.
pub(crate) fn identity_of(
    cluster: Uuid,
    client: Uuid,
    role: certificates::ClientRole,
    is_gateway: bool,
) -> Identity {
    match is_gateway {
        true => Identity::gateway(cluster, client, wire_role(role)),
        false => Identity::client(cluster, client, wire_role(role)),
    }
}

/// The role as it stands in certificates.
pub(crate) fn wire_role(role: certificates::ClientRole) -> ClientRole {
    match role {
        certificates::ClientRole::Reader => ClientRole::Reader,
        certificates::ClientRole::Operator => ClientRole::Operator,
        certificates::ClientRole::Admin => ClientRole::Admin,
    }
}

#[cfg(test)]
mod tests {
    use muster_proto::transport::{TlsError, check_data_certificate, new_key_and_csr};

    use super::*;
    use crate::{pki::cluster_keys::tests::keeper, store::decode};

    /// 2026-11-29.
    const NOW_MS: u64 = 1_795_910_400_000;

    #[test]
    fn each_signature_has_its_record() {
        let keeper = keeper(Uuid::from_u128(1), NOW_MS);
        let (_, csr) = new_key_and_csr("node2").unwrap();
        let node = keeper.sign_node(&csr, Uuid::from_u128(2), NOW_MS).unwrap();
        let (key, value) = &node.record;
        assert_eq!(*key, format!("issued/{}", node.fingerprint()));
        let issued: Issued = decode(key, value).unwrap();
        let identity = Identity::node(Uuid::from_u128(1), Uuid::from_u128(2));
        assert_eq!(issued, Issued { identity: identity.to_string(), issued_ms: NOW_MS });
        assert_eq!(Identity::from_certificate(&node.signed.der), Ok(identity));
        assert!(keeper.sign_node(b"no request", Uuid::from_u128(2), NOW_MS).is_err());
    }

    #[test]
    fn a_data_certificate_is_nobodys_identity_and_no_masters_name() {
        let keeper = keeper(Uuid::from_u128(1), NOW_MS);
        let (key, csr) = new_key_and_csr("node2").unwrap();
        let node = NodeName::parse("node2").unwrap();
        let pem = keeper.sign_data(&csr, &node, &["192.0.2.2".parse().unwrap()], NOW_MS).unwrap().unwrap();
        check_data_certificate(&pem, &key, &node).unwrap();
        let ca = keeper.certificate_pem().unwrap();
        assert!(matches!(TlsState::new(&ca, &pem, &key), Err(TlsError::Identity(_))));
        let master = NodeName::parse(MASTER_DNS_NAME).unwrap();
        assert_eq!(keeper.sign_data(&csr, &master, &[], NOW_MS).unwrap(), None);
        assert!(keeper.sign_data(b"no request", &node, &[], NOW_MS).is_err());
    }

    #[test]
    fn the_master_calls_nodes_with_the_master_key() {
        let keeper = keeper(Uuid::from_u128(1), NOW_MS);
        let [tls] = &keeper.callers(Uuid::from_u128(9), NOW_MS).unwrap()[..] else { panic!("one key") };
        assert_eq!(tls.identity(), Identity::master(Uuid::from_u128(1), Uuid::from_u128(9)));
        assert_eq!(tls.key_fingerprint().to_string(), keeper.trust().unwrap().master_key);
    }

    #[test]
    fn a_request_can_be_checked_before_anybody_signs_it() {
        let (_, csr) = new_key_and_csr("node2").unwrap();
        check_request(&csr, NOW_MS).unwrap();
        let mut damaged = csr.clone();
        *damaged.last_mut().unwrap() ^= 1;
        assert!(check_request(&damaged, NOW_MS).is_err());
        assert!(check_request(&[], NOW_MS).is_err());
    }
}
