//! Compares the described disks and NICs with those of an instance.
//!
//! Changes refer to devices by UUID, so a job that comes between two steps cannot make one hit another device.

use super::{
    description::{describe_disk, describe_nic},
    difference::{Differences, all_values, exact_size},
};
use crate::{
    change::{Change, IpChange},
    devices::{
        Device, DeviceChange, DeviceName, DeviceRef, DeviceSettings, DiskSettings, MacRequest, NicSettings,
    },
    model::{Cluster, Disk, Instance, Nic},
    ops::Refusal,
    params::{DiskParams, resolve, syntax},
    storage::VolumeRequest,
};

/// The changes of an instance's devices.
#[derive(Debug, Default)]
pub(super) struct DeviceDelta {
    pub(super) disks: Vec<DeviceChange<DiskSettings>>,
    /// Changes of pools, which need a job of their own.
    pub(super) moves: Vec<DeviceChange<DiskSettings>>,
    /// The disks that grow, with their new sizes in MiB.
    pub(super) growth: Vec<(DeviceRef, u64)>,
    pub(super) nics: Vec<DeviceChange<NicSettings>>,
    /// The first difference that cannot be removed.
    pub(super) refusal: Option<Refusal>,
}

fn shown(settings: &impl DeviceSettings) -> String {
    syntax::join(settings.to_pairs().iter().map(|(key, value)| (key.as_str(), value.as_str())))
}

/// Finds the index of each described device: by its name, or else by its position.
fn matches(current: &[impl Device], names: &[Option<DeviceName>]) -> Vec<Option<usize>> {
    let by_name = |name: &Option<DeviceName>| {
        current.iter().position(|it| name.is_some() && it.name() == name.as_ref())
    };
    let named = Vec::from_iter(names.iter().map(by_name));
    let by_position =
        |index: usize| Some(index).filter(|_| index < current.len() && !named.contains(&Some(index)));
    named.iter().enumerate().map(|(index, found)| found.or(by_position(index))).collect()
}

/// Compares one of a device's own keys.
fn differs(
    out: &mut Differences,
    path: &str,
    key: &str,
    [current, desired]: [&impl DeviceSettings; 2],
) -> bool {
    let current = current.to_pairs().remove(key).unwrap_or_else(|| "none".to_owned());
    out.value(&format!("{path}.{key}"), &Some(current), &desired.to_pairs().remove(key), String::clone)
        .is_some()
}

impl DeviceDelta {
    /// Compares two lists. `compare` returns the settings of a device that must change.
    fn list<D: Device, S: DeviceSettings + Clone>(
        &mut self,
        out: &mut Differences,
        (current, describe): (&[D], impl Fn(&D) -> S),
        (desired, names): (&[S], &[Option<DeviceName>]),
        mut compare: impl FnMut(&mut Self, &mut Differences, &str, &D, &S) -> S,
    ) -> Vec<DeviceChange<S>> {
        let (found, field) = (matches(current, names), format!("{}s", D::KIND.to_ascii_lowercase()));
        if !found.iter().flatten().is_sorted_by(|one, next| one < next) {
            let order = |indexes: &mut dyn Iterator<Item = usize>| {
                Vec::from_iter(indexes.map(|at| current[at].label(at))).join(", ")
            };
            let now = order(&mut (0..current.len()));
            out.push(field.clone(), Some(now.clone()), Some(order(&mut found.iter().flatten().copied())));
            self.refusal.get_or_insert(Refusal::immutable(format!(
                "{}s cannot be reordered or repeated: their order is {now}",
                D::KIND
            )));
        }
        let mut changes = Vec::new();
        for (index, device) in current.iter().enumerate().filter(|(index, _)| !found.contains(&Some(*index)))
        {
            out.push(format!("{field}[{}]", device.label(index)), Some(shown(&describe(device))), None);
            changes.push(DeviceChange::Remove { device: DeviceRef::Id(device.id()) });
        }
        for (index, (settings, found)) in desired.iter().zip(found).enumerate() {
            let path = format!("{field}[{index}]");
            let Some(device) = found.map(|found| &current[found]) else {
                out.push(path, None, Some(shown(settings)));
                changes.push(DeviceChange::Add { index: Some(index), settings: settings.clone() });
                continue;
            };
            let settings = compare(self, out, &path, device, settings);
            if settings != S::default() {
                changes.push(DeviceChange::Modify { device: DeviceRef::Id(device.id()), settings });
            }
        }
        changes
    }

    pub(super) fn compare_disks(
        &mut self,
        out: &mut Differences,
        cluster: &Cluster,
        instance: Option<&Instance>,
        desired: &[DiskSettings],
    ) {
        let current = instance.map(Instance::data_disks).unwrap_or_default();
        let names = Vec::from_iter(desired.iter().map(|disk| Change::apply(&disk.name, &None)));
        self.disks =
            self.list(out, (current, describe_disk), (desired, &names), |delta, out, path, disk, wanted| {
                delta.compare_disk(out, path, cluster, disk, wanted)
            });
        // By position alone, leaving out one disk in the middle would delete the last one instead.
        let is_by_position = |(found, name): (&Option<usize>, &Option<DeviceName>)| {
            found.is_some_and(|index| name.is_none() || current[index].name != *name)
        };
        if self.removes_disk() && matches(current, &names).iter().zip(&names).any(is_by_position) {
            self.refusal = Some(Refusal::invalid(format!(
                "it has {} disks, and the description does not show which to remove: first give every disk a name, \
                 and then leave one out",
                current.len()
            )));
        }
    }

    pub(super) fn removes_disk(&self) -> bool {
        self.disks.iter().any(|change| matches!(change, DeviceChange::Remove { .. }))
    }

    fn compare_disk(
        &mut self,
        out: &mut Differences,
        path: &str,
        cluster: &Cluster,
        disk: &Disk,
        desired: &DiskSettings,
    ) -> DiskSettings {
        let (device, both) = (DeviceRef::Id(disk.id), [&describe_disk(disk), desired]);
        match desired.size_mib.filter(|_| differs(out, path, "size", both)) {
            Some(size) if size < disk.size_mib => {
                let [from, to] = [disk.size_mib, size].map(exact_size);
                self.refusal
                    .get_or_insert(Refusal::immutable(format!("{path} cannot shrink from {from} to {to}")));
            }
            size => self.growth.extend(size.map(|size| (device.clone(), size))),
        }
        if differs(out, path, "pool", both) {
            let volume = VolumeRequest::in_pool(desired.volume.pool.clone());
            self.moves.push(DeviceChange::Modify {
                device,
                settings: DiskSettings { volume, ..DiskSettings::default() },
            });
        }
        let effective: DiskParams = resolve(&[&cluster.defaults.disk, &disk.params]);
        DiskSettings {
            name: desired.name.clone().filter(|_| differs(out, path, "name", both)),
            params: out.params(path, Some((&disk.params, all_values(&effective))), &desired.params),
            ..DiskSettings::default()
        }
    }

    pub(super) fn compare_nics(
        &mut self,
        out: &mut Differences,
        cluster: &Cluster,
        instance: Option<&Instance>,
        desired: &[NicSettings],
    ) {
        let current = (instance.map_or(&[][..], |it| &it.nics), |nic: &Nic| describe_nic(cluster, nic));
        let names = Vec::from_iter(desired.iter().map(|nic| Change::apply(&nic.name, &None)));
        self.nics = self.list(out, current, (desired, &names), |_, out, path, nic, desired| {
            let both = [&describe_nic(cluster, nic), desired];
            // Another network would give it another address, MAC address and link, so the described ones are repeated.
            let moves = differs(out, path, "network", both);
            let has_pool_address = desired.ip == Some(IpChange::Pool) && nic.ip.is_some() && !moves;
            let effective = instance.map(|it| (&nic.params, all_values(&cluster.nic_params_of(it, nic))));
            let params = out.params(path, effective, &desired.params);
            NicSettings {
                network: desired.network.clone().filter(|_| moves),
                ip: desired.ip.filter(|_| !has_pool_address && (differs(out, path, "ip", both) || moves)),
                mac: desired
                    .mac
                    .filter(|mac| *mac != MacRequest::Generate && (differs(out, path, "mac", both) || moves)),
                name: desired.name.clone().filter(|_| differs(out, path, "name", both)),
                params: if moves { desired.params.clone() } else { params },
            }
        });
    }
}
