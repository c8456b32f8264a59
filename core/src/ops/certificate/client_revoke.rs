//! OP_CLIENT_CERTIFICATE_REVOKE: revokes a remote client's certificate with immediate effect.

use serde::{Deserialize, Serialize};

use crate::{
    edit::Edit,
    locks::{LockName, Locks},
    model::Cluster,
    names::ClientName,
    ops::{CheckInput, ObjectKind, Operation, Plan, Properties, Refusal, RequiredRole, Row, examples},
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientCertificateRevoke {
    pub name: ClientName,
}

impl Operation for ClientCertificateRevoke {
    const ROW: Row = Row {
        op_id: "OP_CLIENT_CERTIFICATE_REVOKE",
        title: "revocation of the certificate of client",
        action: "revoke the certificate of client",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-cluster client-cert revoke",
        hooks1: None,
        hooks2: None,
    };
    type Checked = ();

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties { revokes: true, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::Client(&self.name))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<(), Refusal> {
        let clients = &given.cluster.clients;
        if clients.contains_key(&self.name) {
            return Ok(());
        }
        Err(Refusal::unknown("client", self.name.as_str(), clients.keys().map(ClientName::as_str)))
    }

    fn plan(&self, _given: CheckInput<'_>, _checked: &()) -> Plan {
        Plan::new().edit(Edit::ClientRemove { client: self.name.clone() })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let name = ClientName::parse("ci").expect("a label");
        vec![(examples::cluster(), examples::context(), ClientCertificateRevoke { name })]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let (cluster, context, _) = ClientCertificateRevoke::examples().remove(0);
        let op = ClientCertificateRevoke { name: ClientName::parse("cii").unwrap() };
        let text = "there is no client cii; did you mean ci?";
        examples::refused(&op, &cluster, &context, &cluster.master, text);
    }
}
