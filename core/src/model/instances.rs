//! The cluster's instances, indexed by name and by address, so that unused addresses for a new instance can be found
//! without scanning all others.

use std::{net::IpAddr, ops::Deref};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Instance, Nic};
use crate::{access::DEFAULT_PROJECT, devices::Mac, names::InstanceName, shared_map::SharedMap};

type ByName = SharedMap<InstanceName, Instance>;

/// The indexed collection of instances, which is read like a map.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "ByName", into = "ByName")]
pub struct Instances {
    by_name: ByName,
    by_mac: SharedMap<Mac, InstanceName>,
    by_ip: SharedMap<IpAddr, InstanceName>,
    /// Without the default project, so that a cluster with no other pays nothing.
    by_project: SharedMap<Uuid, SharedMap<InstanceName, ()>>,
}

impl Instances {
    pub fn in_project(&self, project: Uuid) -> impl Iterator<Item = &Instance> {
        let indexed =
            self.by_project.get(&project).into_iter().flatten().map(|(name, ())| &self.by_name[name]);
        let scanned = (project == DEFAULT_PROJECT).then(|| self.by_name.values()).into_iter().flatten();
        indexed.chain(scanned.filter(|instance| instance.project == DEFAULT_PROJECT))
    }

    fn index_project(&mut self, name: &InstanceName, project: Uuid) {
        if let Some(names) = self.by_project.get_mut(&project) {
            names.insert(name.clone(), ());
        } else if project != DEFAULT_PROJECT {
            self.by_project.insert(project, [(name.clone(), ())].into());
        }
    }

    pub fn with_mac(&self, mac: Mac) -> Option<&Instance> {
        self.by_name.get(self.by_mac.get(&mac)?)
    }

    pub fn with_ip(&self, ip: IpAddr) -> Option<&Instance> {
        let ip = ip.to_canonical();
        // Earlier releases stored IPv4-mapped addresses as they were typed.
        let mapped = match ip {
            IpAddr::V4(v4) => IpAddr::V6(v4.to_ipv6_mapped()),
            IpAddr::V6(_) => ip,
        };
        self.by_name.get(self.by_ip.get(&ip).or_else(|| self.by_ip.get(&mapped))?)
    }

    /// To change anything but its addresses and its project: an instance that has others is inserted anew.
    pub fn get_mut(&mut self, name: &InstanceName) -> Option<&mut Instance> {
        self.by_name.get_mut(name)
    }

    /// Changes all, but not their addresses.
    pub fn update(&mut self, change: impl FnMut(&mut Instance)) {
        self.by_name.update(change);
    }

    pub fn insert(&mut self, name: InstanceName, instance: Instance) {
        self.remove(&name);
        for nic in &instance.nics {
            self.by_mac.insert(nic.mac, name.clone());
            if let Some(ip) = nic.ip {
                self.by_ip.insert(ip, name.clone());
            }
        }
        self.index_project(&name, instance.project);
        self.by_name.insert(name, instance);
    }

    pub fn remove(&mut self, name: &InstanceName) -> Option<Instance> {
        let instance = self.by_name.remove(name)?;
        if let Some(names) = self.by_project.get_mut(&instance.project) {
            names.remove(name);
            if names.is_empty() {
                self.by_project.remove(&instance.project);
            }
        }
        for nic in &instance.nics {
            self.by_mac.remove(&nic.mac);
            if let Some(ip) = nic.ip {
                self.by_ip.remove(&ip);
            }
        }
        Some(instance)
    }
}

impl Deref for Instances {
    type Target = ByName;

    fn deref(&self) -> &ByName {
        &self.by_name
    }
}

impl FromIterator<(InstanceName, Instance)> for Instances {
    fn from_iter<I: IntoIterator<Item = (InstanceName, Instance)>>(entries: I) -> Self {
        ByName::from_iter(entries).into()
    }
}

impl From<ByName> for Instances {
    fn from(by_name: ByName) -> Self {
        let by_mac = index(&by_name, |nic| Some(nic.mac));
        let by_ip = index(&by_name, |nic| nic.ip);
        let mut all = Instances { by_name: by_name.clone(), by_mac, by_ip, by_project: SharedMap::default() };
        by_name.iter().for_each(|(name, instance)| all.index_project(name, instance.project));
        all
    }
}

fn index<K: Ord>(by_name: &ByName, key: impl Fn(&Nic) -> Option<K>) -> SharedMap<K, InstanceName> {
    let nics = by_name.iter().flat_map(|(name, instance)| instance.nics.iter().map(move |nic| (name, nic)));
    let mut entries: Vec<_> = nics.filter_map(|(name, nic)| Some((key(nic)?, name.clone()))).collect();
    // In order, each entry takes the same way through the tree as the one before, which is still in the processor's cache.
    entries.sort_unstable();
    entries.into_iter().collect()
}

impl From<Instances> for ByName {
    fn from(instances: Instances) -> Self {
        instances.by_name
    }
}

impl<'a> IntoIterator for &'a Instances {
    type Item = (&'a InstanceName, &'a Instance);
    type IntoIter = <&'a ByName as IntoIterator>::IntoIter;

    fn into_iter(self) -> Self::IntoIter {
        (&self.by_name).into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::examples;

    #[test]
    fn a_loaded_instance_has_no_spare_capacity() {
        let stored = serde_json::to_string(&examples::cluster().instances[&examples::instance_name("db1")]);
        let Instance { disks, nics, .. } = serde_json::from_str(&stored.unwrap()).unwrap();
        assert_eq!([disks.capacity(), disks[0].mirrors.capacity(), nics.capacity()], [1; 3]);
    }

    #[test]
    fn an_instance_is_found_by_the_addresses_that_it_has_now() {
        let mut instances = examples::cluster().instances;
        let name = examples::instance_name("web1");
        let before = instances[&name].clone();
        let with_second_nic = |last: u8| {
            let (mac, ip) = (Mac([0xaa, 0, 0, 0xff, 0xff, last]), IpAddr::from([192, 0, 2, last]));
            let mut instance = before.clone();
            instance.nics.push(Nic { mac, ip: Some(ip), ..before.nics[0].clone() });
            (instance, mac, ip)
        };
        let ((first, old_mac, old_ip), (after, mac, ip)) = (with_second_nic(101), with_second_nic(102));
        instances.insert(name.clone(), first);
        instances.insert(name.clone(), after.clone());
        assert_eq!((instances.with_ip(old_ip), instances.with_mac(old_mac)), (None, None));
        assert_eq!((instances.with_ip(ip), instances.with_mac(mac)), (Some(&after), Some(&after)));
        assert_eq!(instances.with_mac(before.nics[0].mac), Some(&after));
        let by_name: ByName = instances.clone().into();
        assert_eq!(Instances::from(by_name), instances);
        instances.remove(&name);
        assert_eq!((instances.with_ip(ip), instances.with_mac(mac)), (None, None));
    }
}
