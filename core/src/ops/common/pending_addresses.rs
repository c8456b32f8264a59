//! The addresses that unfinished jobs are about to assign. They let jobs draw from one network in parallel.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use crate::{
    devices::Mac,
    model::{Cluster, Instance},
    ops::Refusal,
};

/// The addresses of other jobs that are not in the configuration yet.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PendingAddresses {
    /// Those in the plans of running jobs, each with its job.
    ips: BTreeMap<IpAddr, u64>,
    macs: BTreeMap<Mac, u64>,
    /// Those that jobs name explicitly, including waiting jobs.
    pub(crate) requested: BTreeSet<IpAddr>,
}

impl PendingAddresses {
    /// Adds the new addresses of an instance that a job is about to commit.
    pub(crate) fn claim(&mut self, cluster: &Cluster, job: u64, instance: &Instance) {
        for nic in &instance.nics {
            let ip = nic.ip.filter(|ip| cluster.instances.with_ip(*ip).is_none());
            self.ips.extend(ip.map(|ip| (ip, job)));
            if cluster.instances.with_mac(nic.mac).is_none() {
                self.macs.insert(nic.mac, job);
            }
        }
    }

    /// Whether `ip=pool` must skip an address.
    pub(crate) fn reserves(&self, ip: IpAddr) -> bool {
        self.ips.contains_key(&ip) || self.requested.contains(&ip)
    }

    pub(crate) fn check_ip(&self, ip: IpAddr) -> Result<(), Refusal> {
        self.ips.get(&ip).map_or(Ok(()), |job| {
            Err(Refusal::conflict(format!("job {job} is assigning the address {ip} to another instance")))
        })
    }

    pub(crate) fn check_mac(&self, mac: Mac) -> Result<(), Refusal> {
        self.macs.get(&mac).map_or(Ok(()), |job| {
            Err(Refusal::conflict(format!(
                "job {job} is assigning the MAC address {mac} to another instance"
            )))
        })
    }

    /// Refuses an instance with an address that another job has claimed.
    pub(crate) fn check(&self, instance: &Instance) -> Result<(), Refusal> {
        let mut nics = instance.nics.iter();
        nics.try_for_each(|nic| self.check_mac(nic.mac).and(nic.ip.map_or(Ok(()), |ip| self.check_ip(ip))))
            .map_err(|why| why.reworded(format!("{why}: choose a different one")))
    }
}
