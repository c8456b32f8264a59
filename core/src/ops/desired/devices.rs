//! Compares the described disks and NICs with those of an instance.
//!
//! Changes refer to devices by UUID, so a job that comes between two steps cannot make one hit another device.

use super::{
    description::{describe_disk, describe_nic},
    difference::{Differences, all_values, exact_size},
    matching::{Likeness, Matcher},
    resets,
};
use crate::{
    change::{Change, IpChange},
    devices::{
        Device, DeviceChange, DeviceName, DeviceRef, DeviceSettings, DiskSettings, MacRequest, NicSettings,
    },
    model::{Cluster, Disk, Instance, Nic},
    ops::{CheckInput, Refusal},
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

/// Compares a device with its entry, at a path, and returns the settings that must change.
type CompareFn<'a, D, S> = &'a dyn Fn(&mut DeviceDelta, &mut Differences, &str, &D, &S) -> S;

/// The disks or the NICs of an instance, with their description.
struct DeviceList<'a, D, S> {
    current: &'a [D],
    desired: &'a [S],
    /// The name in each entry of `desired`.
    names: Vec<Option<DeviceName>>,
    /// The client's previous description of `current`.
    previous: Option<&'a [S]>,
    describe: &'a dyn Fn(&D) -> S,
    compare: CompareFn<'a, D, S>,
    /// Completes the second entry with the defaults of the keys that only the first has.
    reset: &'a dyn Fn(&S, &S) -> S,
}

impl<D: Device, S: DeviceSettings> DeviceList<'_, D, S> {
    fn field() -> String {
        format!("{}s", D::KIND.to_ascii_lowercase())
    }

    /// Lists the paths, such as `.size`, at which a device differs from an entry.
    fn differing(&self, device: &D, entry: &S) -> Vec<String> {
        let mut out = Differences::default();
        (self.compare)(&mut DeviceDelta::default(), &mut out, "", device, entry);
        out.0.into_iter().map(|it| it.path).collect()
    }

    fn is_previous_outdated(&self) -> bool {
        let Some(previous) = self.previous else { return false };
        previous.len() != self.current.len()
            || self
                .current
                .iter()
                .zip(previous)
                .any(|(device, entry)| !self.differing(device, entry).is_empty())
    }

    /// Returns the index of each entry's device, if it has one.
    fn matches(&self) -> Result<Vec<Option<usize>>, Refusal> {
        let by_name = |name: &Option<DeviceName>| {
            self.current.iter().position(|it| name.is_some() && it.name() == name.as_ref())
        };
        let named = Vec::from_iter(self.names.iter().map(by_name));
        let kind = D::KIND;
        if !named.iter().flatten().is_sorted_by(|one, next| one < next) {
            let order =
                Vec::from_iter(self.current.iter().enumerate().map(|(at, it)| it.label(at))).join(", ");
            return Err(Refusal::immutable(format!(
                "{kind}s cannot be reordered or repeated: their order is {order}"
            )));
        }
        let likeness = |entry: usize, device: usize| {
            if named[entry] == Some(device) {
                Likeness::Name
            } else if named[entry].is_some() || named.contains(&Some(device)) {
                Likeness::None
            } else if self.previous.is_some_and(|previous| previous[device] == self.desired[entry]) {
                Likeness::Unedited
            } else if self
                .differing(&self.current[device], &self.desired[entry])
                .iter()
                .all(|it| it == ".name")
            {
                Likeness::Values
            } else {
                Likeness::None
            }
        };
        Matcher::new(self.desired.len(), self.current.len(), likeness).solve().ok_or_else(|| {
            Refusal::invalid(format!(
                "the description does not show which {kind} each entry stands for: first give every {kind} a name and \
                 change nothing else, and then edit the list, keeping the names and their order"
            ))
        })
    }

    /// Records a difference of the list as a whole.
    fn push_whole(&self, out: &mut Differences) {
        let current = Vec::from_iter(self.current.iter().map(|it| shown(&(self.describe)(it))));
        let desired = Vec::from_iter(self.desired.iter().map(shown));
        out.push(Self::field(), Some(current.join("; ")), Some(desired.join("; ")));
    }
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
    /// Compares a list, and returns its changes.
    fn list<D: Device, S: DeviceSettings + Clone>(
        &mut self,
        out: &mut Differences,
        list: &mut DeviceList<'_, D, S>,
    ) -> Vec<DeviceChange<S>> {
        let is_outdated = list.is_previous_outdated();
        if is_outdated {
            list.previous = None;
        }
        let count = out.0.len();
        let changes = match list.matches() {
            Ok(found) => self.changes(out, list, &found),
            Err(why) => {
                list.push_whole(out);
                self.refusal.get_or_insert(why);
                Vec::new()
            }
        };
        // The repetition of a job that has succeeded finds no difference, and passes.
        if is_outdated && out.0.len() > count {
            let field = DeviceList::<D, S>::field();
            self.refusal =
                Some(Refusal::conflict(format!("its {field} have changed since they were read: plan again")));
        }
        changes
    }

    fn changes<D: Device, S: DeviceSettings + Clone>(
        &mut self,
        out: &mut Differences,
        list: &DeviceList<'_, D, S>,
        found: &[Option<usize>],
    ) -> Vec<DeviceChange<S>> {
        let field = DeviceList::<D, S>::field();
        let mut changes = Vec::new();
        for (index, device) in list.current.iter().enumerate() {
            if !found.contains(&Some(index)) {
                out.push(
                    format!("{field}[{}]", device.label(index)),
                    Some(shown(&(list.describe)(device))),
                    None,
                );
                changes.push(DeviceChange::Remove { device: DeviceRef::Id(device.id()) });
            }
        }
        for (index, entry) in list.desired.iter().enumerate() {
            let path = format!("{field}[{index}]");
            let Some(at) = found[index] else {
                out.push(path, None, Some(shown(entry)));
                changes.push(DeviceChange::Add { index: Some(index), settings: entry.clone() });
                continue;
            };
            let entry = match list.previous {
                Some(previous) if previous[at] != *entry => (list.reset)(&previous[at], entry),
                Some(_) | None => entry.clone(),
            };
            let device = &list.current[at];
            let settings = (list.compare)(self, out, &path, device, &entry);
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
        previous: Option<&[DiskSettings]>,
    ) {
        let current = instance.map(Instance::data_disks).unwrap_or_default();
        let mut list = DeviceList::<Disk, DiskSettings> {
            current,
            desired,
            names: desired.iter().map(|disk| Change::apply(&disk.name, &None)).collect(),
            previous,
            describe: &describe_disk,
            compare: &|delta, out, path, disk, entry| delta.compare_disk(out, path, cluster, disk, entry),
            reset: &resets::disk,
        };
        self.disks = self.list(out, &mut list);
        if !self.removes_disk() {
            return;
        }
        // Sizes are too weak a reason to delete data: [8M, 16M] to [16M] may also mean that the first disk grows.
        let found = list.matches().unwrap_or_default();
        let lacks_name = |(found, name): (&Option<usize>, &Option<DeviceName>)| {
            found.is_some_and(|index| name.is_none() || current[index].name != *name)
        };
        if found.iter().zip(&list.names).any(lacks_name) {
            self.refusal.get_or_insert(Refusal::invalid(format!(
                "it has {} disks, and the description does not show which to remove: first give every disk a name, \
                 and then leave one out",
                current.len()
            )));
        }
    }

    fn removes_disk(&self) -> bool {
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
        given: CheckInput<'_>,
        instance: Option<&Instance>,
        desired: &[NicSettings],
        previous: Option<&[NicSettings]>,
    ) {
        let mut list = DeviceList::<Nic, NicSettings> {
            current: instance.map_or(&[][..], |it| &it.nics),
            desired,
            names: desired.iter().map(|nic| Change::apply(&nic.name, &None)).collect(),
            previous,
            describe: &|nic| describe_nic(given.cluster, nic),
            compare: &|_, out, path, nic, entry| compare_nic(out, path, given.cluster, instance, nic, entry),
            reset: &|previous, entry| resets::nic(given, previous, entry),
        };
        self.nics = self.list(out, &mut list);
    }
}

fn compare_nic(
    out: &mut Differences,
    path: &str,
    cluster: &Cluster,
    instance: Option<&Instance>,
    nic: &Nic,
    desired: &NicSettings,
) -> NicSettings {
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
}
