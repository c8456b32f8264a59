//! A request for a page: the user on whose behalf the master is queried, and the query or form values.

use std::fmt::Write;

use muster_client::{Master, ask};
use muster_proto::{
    transport::Role,
    v1::{
        ClusterInfo, GetClusterRequest, InstanceInfo, Job, ListInstancesRequest, ListJobsRequest,
        ListNodesRequest, NodeInfo,
    },
};

use crate::answer::Refusal;

/// A logged-in user's request for a page.
#[derive(Clone)]
pub(crate) struct PageRequest {
    pub(crate) master: Master,
    pub(crate) role: Role,
    /// Names and values: those of the address, or of a form that was sent.
    pub(crate) values: Vec<(String, String)>,
}

impl PageRequest {
    /// The last value of a name; empty for none.
    pub(crate) fn value(&self, name: &str) -> &str {
        let known = self.values.iter().rev().find(|(known, _)| known == name);
        known.map(|(_, value)| value.trim()).unwrap_or_default()
    }

    /// Whether it has a value at all.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.values.iter().any(|(known, _)| known == name)
    }

    pub(crate) fn may_change(&self) -> bool {
        self.role >= Role::Operator
    }

    pub(crate) async fn cluster(&self) -> Result<ClusterInfo, Refusal> {
        let get = |master: Master| async move { master.queries().get_cluster(GetClusterRequest {}).await };
        Ok(ask(&self.master, get).await?)
    }

    /// All instances, or the one of this name.
    pub(crate) async fn instances(&self, names: &[&str]) -> Result<Vec<InstanceInfo>, Refusal> {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let list = |master: Master| {
            let request = ListInstancesRequest { names: names.clone(), live: false, ask_agents: false };
            async move { master.queries().list_instances(request).await }
        };
        Ok(ask(&self.master, list).await?.instances)
    }

    /// All nodes, or the one of this name.
    pub(crate) async fn nodes(&self, names: &[&str]) -> Result<Vec<NodeInfo>, Refusal> {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let list = |master: Master| {
            let request = ListNodesRequest { names: names.clone(), live: false };
            async move { master.queries().list_nodes(request).await }
        };
        Ok(ask(&self.master, list).await?.nodes)
    }

    /// The newest job first.
    pub(crate) async fn jobs(&self, active: bool) -> Result<Vec<Job>, Refusal> {
        let list = |master: Master| async move { master.jobs().list_jobs(ListJobsRequest { active }).await };
        let mut jobs = ask(&self.master, list).await?.jobs;
        jobs.reverse();
        Ok(jobs)
    }
}

/// A text as a part of an address.
pub(crate) fn encoded(text: &str) -> String {
    text.bytes().fold(String::with_capacity(text.len()), |mut encoded, byte| {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => {
                encoded.push(char::from(byte))
            }
            byte => write!(encoded, "%{byte:02X}").expect("a string takes everything"),
        }
        encoded
    })
}

/// An address with what stands behind its question mark; empty values are left out.
pub(crate) fn address(path: &str, values: &[(&str, &str)]) -> String {
    let values = values.iter().filter(|(_, value)| !value.is_empty());
    let query: Vec<String> = values.map(|(name, value)| format!("{name}={}", encoded(value))).collect();
    if query.is_empty() { path.to_owned() } else { format!("{path}?{}", query.join("&")) }
}
