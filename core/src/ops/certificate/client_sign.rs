//! OP_CLIENT_CERTIFICATE_SIGN: issues a certificate with a role to a remote client.

use serde::{Deserialize, Serialize};

use crate::{
    calls::{Call, MasterCall},
    certificates::ClientRole,
    edit::Edit,
    locks::{LockName, Locks},
    model::{Client, Cluster},
    names::ClientName,
    ops::{
        CheckInput, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, access, common::plan_parts,
        examples,
    },
};

/// The operation that signs a client's certificate request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientCertificateSign {
    pub name: ClientName,
    pub role: ClientRole,
    /// Whether it may ask for people who have logged in to it.
    pub is_gateway: bool,
    /// PKCS#10, DER, hexadecimal.
    pub csr_hex: String,
    /// The project in which it has its role; `None` for the whole cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<crate::names::ProjectName>,
}

impl Operation for ClientCertificateSign {
    const ROW: Row = Row {
        op_id: "OP_CLIENT_CERTIFICATE_SIGN",
        title: "certificate for client",
        action: "issue a certificate to client",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-cluster client-cert sign",
        hooks1: None,
        hooks2: None,
    };
    /// The client; its certificate is not signed yet.
    type Checked = Client;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        let locks = Locks::within_cluster().exclusive(LockName::Client(&self.name));
        self.project.iter().map(LockName::Project).fold(locks, Locks::shared)
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Client, Refusal> {
        if given.cluster.clients.contains_key(&self.name) {
            return Err(Refusal::already_exists(format!(
                "client {} already exists: revoke its certificate first",
                self.name
            )));
        }
        if self.is_gateway && self.project.is_some() {
            return Err(Refusal::invalid(
                "a gateway serves all projects: omit --project, and give its users grants".to_owned(),
            ));
        }
        Ok(Client {
            project: access::scope(given.cluster, self.project.as_ref(), Some(self.role))?,
            name: self.name.clone(),
            uuid: plan_parts::fresh_uuid(given, plan_parts::OBJECT),
            role: self.role,
            is_gateway: self.is_gateway,
            fingerprint: String::new(),
            created_ms: given.context.now_ms,
        })
    }

    fn plan(&self, _given: CheckInput<'_>, client: &Client) -> Plan {
        let sign = MasterCall::ClientSign {
            uuid: client.uuid,
            role: client.role,
            is_gateway: client.is_gateway,
            csr_hex: self.csr_hex.clone(),
        };
        let mut plan = Plan::new();
        if ["root", "muster-masterd"].contains(&self.name.as_str()) {
            plan.warnings.push(format!("hooks that trust GANETI_JOB_USER={} will trust this certificate: let them check GANETI_CALLER_KIND", self.name));
        }
        // A certificate whose fingerprint was not committed opens nothing.
        plan.harmless(Call::Master(sign)).edit(Edit::ClientPut { client: client.clone() })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let name = ClientName::parse("backup").expect("a label");
        let role = ClientRole::Operator;
        let op = ClientCertificateSign {
            name,
            role,
            is_gateway: false,
            csr_hex: "3000".to_owned(),
            project: Some(examples::label("default")),
        };
        vec![(examples::cluster(), examples::context(), op)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let (cluster, context, op) = ClientCertificateSign::examples().remove(0);
        let op = ClientCertificateSign { name: ClientName::parse("ci").unwrap(), ..op };
        examples::refused(&op, &cluster, &context, &cluster.master, "client ci already exists");
    }
}
