//! Fields of disks and NICs. Each property is a field for each index, such as `nic.mac/0`, and a list, such as `nic.macs`.

use std::sync::Arc;

use muster_core::{
    devices::{DISKS_MAX, NICS_MAX},
    params::{DiskParams, NicMode, NicParams, ParamDef, Params},
};
use muster_proto::{
    convert::params::resolved,
    v1::{DiskInfo, InstanceInfo, NicInfo, Parameter},
};
use serde_json::{Value as Json, json};

use super::{Kind, field::InstanceField as Field, params};

/// A name with its column heading.
type Named<'a> = (&'a str, &'a str);

/// A kind of device.
struct Devices<D> {
    noun: &'static str,
    count_max: usize,
    of: fn(&InstanceInfo) -> &[D],
}

const NICS: Devices<NicInfo> = Devices { noun: "NIC", count_max: NICS_MAX, of: |it| &it.nics };
const DISKS: Devices<DiskInfo> = Devices { noun: "disk", count_max: DISKS_MAX, of: |it| &it.disks };

impl<D: 'static> Devices<D> {
    /// Returns the fields of one property: `each` with every index, and the list `all`.
    fn property(
        &self,
        each: Named<'_>,
        all: Named<'_>,
        kind: Kind,
        what: &str,
        getter: impl Fn(&D) -> Json + Send + Sync + 'static,
    ) -> Vec<Field> {
        let (getter, of, noun) = (Arc::new(getter), self.of, self.noun);
        let indexed = |index: usize| {
            let getter = Arc::clone(&getter);
            let (name, title) = (format!("{}/{index}", each.0), format!("{}/{index}", each.1));
            Field::new(&name, &title, kind, &format!("{what} of {noun} {index}"), move |it| {
                of(it).get(index).map_or(Json::Null, &*getter)
            })
        };
        let mut fields: Vec<Field> = (0..self.count_max).map(indexed).collect();
        let list = move |it: &InstanceInfo| of(it).iter().map(&*getter).collect();
        fields.push(Field::new(all.0, all.1, Kind::Other, &format!("{what} of each {noun}"), list));
        fields
    }

    /// Returns the fields of a parameter table. `titles` are the beginnings of the two kinds of headings.
    fn parameters<T: Params + 'static>(
        &self,
        titles: Named<'_>,
        params: fn(&D) -> &[Parameter],
    ) -> Vec<Field> {
        let prefix = self.noun.to_ascii_lowercase();
        let fields = |def: &'static ParamDef| {
            let name = format!("{prefix}.{}", def.name);
            let word = if def.name == "vlan" { "VLAN" } else { def.name };
            let (initial, rest) = word.split_at(1);
            let title = format!("{}{}{rest}", titles.0, initial.to_ascii_uppercase());
            let ending = if def.name.ends_with("es") { "" } else { "s" };
            let (plural, plural_title) = (format!("{name}{ending}"), format!("{}{word}{ending}", titles.1));
            let what = format!("Parameter {}", def.name);
            self.property(
                (&name, &title),
                (&plural, &plural_title),
                params::kind(def),
                &what,
                move |device| {
                    Some(params::effective::<T>(def, params(device)))
                        .filter(|value| value != "")
                        .unwrap_or_default()
                },
            )
        };
        T::TABLE.iter().flat_map(fields).collect()
    }
}

pub(super) fn fields() -> Vec<Field> {
    [nic_summaries(), nic_properties(), disk_summaries(), disk_properties()].into_iter().flatten().collect()
}

fn bridge(nic: &NicInfo) -> Json {
    let params = resolved::<NicParams>(&nic.params);
    json!((params.mode == NicMode::Bridged).then(|| params.link_text()))
}

fn nic_summaries() -> Vec<Field> {
    let first = |name, title, description, getter: fn(&NicInfo) -> Json| {
        Field::new(name, title, Kind::Text, description, move |it| it.nics.first().map_or(Json::Null, getter))
    };
    vec![
        Field::new("nic.count", "NICs", Kind::Number, "Number of NICs", |it| json!(it.nics.len())),
        Field::new("ip", "IP_address", Kind::Text, "IP address of NIC 0", |it| json!(it.ip)),
        Field::new("mac", "MAC_address", Kind::Text, "MAC address of NIC 0", |it| {
            json!(Some(&it.mac).filter(|mac| !mac.is_empty()))
        }),
        Field::new("network", "Network", Kind::Text, "Network name of NIC 0", |it| json!(it.network)),
        first("bridge", "NicBridge/0", "Bridge of NIC 0", bridge),
        first("nic_mode", "NicMode/0", "Parameter mode of NIC 0", |nic| {
            json!(resolved::<NicParams>(&nic.params).mode.as_str())
        }),
        first("nic_link", "NicLink/0", "Parameter link of NIC 0", |nic| {
            json!(resolved::<NicParams>(&nic.params).link.as_ref().map(|link| link.as_str()))
        }),
        first("nic_network", "NicNetwork/0", "Network UUID of NIC 0", |nic| json!(nic.network_uuid)),
        Field::new(
            "custom_nicparams",
            "CustomNicParameters",
            Kind::Other,
            "Own parameters of each NIC",
            |it| it.nics.iter().map(|nic| params::custom::<NicParams>(&nic.params)).collect(),
        ),
    ]
}

fn nic_properties() -> Vec<Field> {
    let text =
        |each, all, what, getter: fn(&NicInfo) -> Json| NICS.property(each, all, Kind::Text, what, getter);
    let properties = [
        text(("nic.mac", "NicMAC"), ("nic.macs", "NIC_MACs"), "MAC address", |nic| json!(nic.mac)),
        text(("nic.ip", "NicIP"), ("nic.ips", "NIC_IPs"), "IP address", |nic| json!(nic.ip)),
        text(("nic.name", "NicName"), ("nic.names", "NIC_Names"), "Name", |nic| json!(nic.name)),
        text(("nic.uuid", "NicUUID"), ("nic.uuids", "NIC_UUIDs"), "UUID", |nic| json!(nic.uuid)),
        text(("nic.bridge", "NicBridge"), ("nic.bridges", "NIC_bridges"), "Bridge", bridge),
        text(("nic.network", "NicNetwork"), ("nic.networks", "NIC_networks"), "Network UUID", |nic| {
            json!(nic.network_uuid)
        }),
        text(
            ("nic.network.name", "NicNetworkName"),
            ("nic.networks.names", "NIC_networks_names"),
            "Network name",
            |nic| json!(nic.network),
        ),
        NICS.parameters::<NicParams>(("Nic", "NIC_"), |nic| &nic.params),
    ];
    properties.into_iter().flatten().collect()
}

/// Returns the size of the disk with a name, or else of the one at an index, as commands resolve `sda` and `sdb`.
fn size_of(instance: &InstanceInfo, name: &str, index: usize) -> Json {
    let disk = instance.disks.iter().find(|disk| disk.name == name).or(instance.disks.get(index));
    json!(disk.map(|disk| disk.size_mib))
}

fn disk_summaries() -> Vec<Field> {
    vec![
        Field::new("disk.count", "Disks", Kind::Number, "Number of disks", |it| json!(it.disks.len())),
        Field::new("disk_usage", "DiskUsage", Kind::Size, "Total size of the disks", |it| {
            json!(it.disks.iter().map(|disk| disk.size_mib).sum::<u64>())
        }),
        Field::new("sda_size", "SDA_Size", Kind::Size, "Size of disk sda, or of disk 0", |it| {
            size_of(it, "sda", 0)
        }),
        Field::new("sdb_size", "SDB_Size", Kind::Size, "Size of disk sdb, or of disk 1", |it| {
            size_of(it, "sdb", 1)
        }),
        // Despite its name, it lists volumes. The disks' own UUIDs are `disk.ids`.
        Field::new(
            "disk.uuids",
            "Disk_UUIDs",
            Kind::Other,
            "Volume of each disk on the primary node",
            |it| it.disks.iter().map(|disk| json!(disk.uuid)).collect(),
        ),
    ]
}

fn disk_properties() -> Vec<Field> {
    let properties = [
        DISKS.property(("disk.size", "Disk"), ("disk.sizes", "Disk_sizes"), Kind::Size, "Size", |disk| {
            json!(disk.size_mib)
        }),
        DISKS.property(("disk.name", "DiskName"), ("disk.names", "Disk_names"), Kind::Text, "Name", |disk| {
            json!(disk.given_name)
        }),
        DISKS.property(
            ("disk.pool", "DiskPool"),
            ("disk.pools", "Disk_pools"),
            Kind::Text,
            "Storage pool",
            |disk| json!(disk.pool),
        ),
        DISKS.property(
            ("disk.volume", "DiskVolume"),
            ("disk.volumes", "Disk_volumes"),
            Kind::Text,
            "Volume name",
            |disk| json!(disk.volume),
        ),
        DISKS.property(
            ("disk.uuid", "DiskUUID"),
            ("disk.ids", "Disk_IDs"),
            Kind::Text,
            "Permanent UUID",
            |disk| json!(disk.id),
        ),
        DISKS.property(
            ("disk.spindles", "DiskSpindles"),
            ("disk.spindles", "Disk_spindles"),
            Kind::Number,
            "Not available: spindles",
            |_| Json::Null,
        ),
        DISKS.parameters::<DiskParams>(("Disk", "Disk_"), |disk| &disk.params),
    ];
    properties.into_iter().flatten().collect()
}
