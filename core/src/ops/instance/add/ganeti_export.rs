//! Translates the `config.ini` of a Ganeti export, in which nothing is trusted.
//!
//! A setting that Muster cannot honour refuses the import, unless the request overrides it. No message repeats a value of the
//! section `os_private`.

use std::{collections::BTreeMap, net::IpAddr, str::FromStr};

use configparser::ini::Ini;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    calls::DumpName,
    devices::{DISKS_MAX, DeviceName, Mac, MacRequest, NICS_MAX, NicSettings, Slot},
    ganeti::params::{self, Omission, Translated},
    model::{Cluster, Export, ExportedDisk, ExportedNic, InstanceParams, backup::manifest},
    names::{InstanceName, NetworkName, OsName},
    ops::{Change, DISK_MIB_MAX, ImportSource, InstanceAdd},
    params::{DiskType, HvParams, Overrides, ParamChange, ParamSet, RESET, resolve, shown},
    tags::{Tag, Tags},
    text::visible_line,
};

/// Ganeti writes about 160 keys for the largest instance. The limit bounds the warnings and errors.
const KEYS_MAX: usize = 256;

/// The parts of a Ganeti export that an [`Export`] lacks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GanetiExport {
    /// The file of each disk.
    pub dumps: Vec<DumpName>,
    pub warnings: Vec<String>,
}

/// Ganeti's `ovfconverter` writes this for each value that an appliance leaves open.
const AUTO: &str = "auto";

type Pairs = BTreeMap<String, String>;

struct Section {
    name: &'static str,
    pairs: Pairs,
}

impl Section {
    fn of(ini: &Ini, name: &'static str) -> Result<Self, String> {
        let entries = ini.get_map_ref().get(name).into_iter().flatten();
        match entries.map(|(key, value)| Some((key.clone(), value.clone()?))).collect::<Option<Pairs>>() {
            None => Err(format!("[{name}] has a line that is not KEY = VALUE")),
            Some(pairs) if pairs.len() > KEYS_MAX => Err(format!("[{name}] has more than {KEYS_MAX} keys")),
            Some(pairs) => Ok(Section { name, pairs }),
        }
    }

    /// Returns a value, unless it is empty or Python's `None`.
    fn get(&self, key: &str) -> Option<&str> {
        self.pairs.get(key).map(String::as_str).filter(|value| !["", "None"].contains(value))
    }

    /// Clears a value that is left open, or that the request overrides, so that it is not validated.
    fn forget(&mut self, key: &str, open: &[&str], is_overridden: bool) {
        let is_moot =
            |value: &&mut String| is_overridden || open.iter().any(|it| it.eq_ignore_ascii_case(value));
        if let Some(value) = self.pairs.get_mut(key).filter(is_moot) {
            "None".clone_into(value);
        }
    }

    fn optional<T>(
        &self,
        key: &str,
        expected: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<Option<T>, String> {
        let invalid =
            |value| format!("invalid {key} = {} in [{}]: expected {expected}", shown(value), self.name);
        self.get(key).map(|value| parse(value).ok_or_else(|| invalid(value))).transpose()
    }

    fn required<T>(&self, key: &str, expected: &str, parse: impl Fn(&str) -> Option<T>) -> Result<T, String> {
        self.optional(key, expected, parse)?.ok_or_else(|| format!("{key} is missing in [{}]", self.name))
    }

    fn count(&self, key: &str, max: usize) -> Result<u8, String> {
        self.required(key, &format!("0 to {max}"), |text| {
            parsed(text).filter(|count| usize::from(*count) <= max)
        })
    }
}

fn parsed<T: FromStr>(text: &str) -> Option<T> {
    text.parse().ok()
}

/// The request for which an export is translated, and the findings so far.
struct Translation<'a> {
    cluster: &'a Cluster,
    op: &'a InstanceAdd,
    source: &'a ImportSource,
    /// The settings that the request must override.
    obstacles: Vec<String>,
    warnings: Vec<String>,
    /// The NICs without a MAC address.
    unaddressed: Vec<usize>,
}

impl InstanceAdd {
    /// Records the export that a `config.ini` describes as the source of this import.
    ///
    /// # Errors
    /// If the file is damaged, or has settings that Muster cannot honour and that the import does not override.
    pub fn read_ganeti_export(&mut self, cluster: &Cluster, text: &str) -> Result<(), String> {
        let Some(source) = &self.source else { return Ok(()) };
        let mut ini = Ini::new();
        ini.set_inline_comment_symbols(Some(&[]));
        ini.set_multiline(true);
        ini.read(text.to_owned())?;
        let (obstacles, warnings, unaddressed) = Default::default();
        let mut translation = Translation { cluster, op: self, source, obstacles, warnings, unaddressed };
        let (export, ganeti) = translation.export(&ini)?;
        let mut source =
            ImportSource { found: Some(Box::new(export)), ganeti: Some(Box::new(ganeti)), ..source.clone() };
        source.expect_nics(cluster, None);
        for index in translation.unaddressed {
            self.nics.resize(self.nics.len().max(index + 1), NicSettings::default());
            self.nics[index].mac.get_or_insert(MacRequest::Generate);
        }
        if source.runs_script() {
            self.primary.get_or_insert_with(|| source.node.clone());
        }
        self.source = Some(source);
        Ok(())
    }
}

impl Translation<'_> {
    fn export(&mut self, ini: &Ini) -> Result<(Export, GanetiExport), String> {
        let (mut head, mut instance) = (Section::of(ini, "export")?, Section::of(ini, "instance")?);
        head.forget("os", &[], self.op.os.is_some());
        self.forget_open(&mut instance);
        head.required("version", "0", |version| (version == "0").then_some(()))?;
        let params = self.instance_params(ini, &instance)?;
        let disk_count = instance.count("disk_count", DISKS_MAX)?;
        let nic_count = if self.op.no_nics { 0 } else { instance.count("nic_count", NICS_MAX)? };
        // Ganeti gives PCI slots to the disks and then to the NICs, but none to SCSI disks.
        let hv = resolve(&[&params.hv.changed(&self.op.hv).map_err(|why| why.0)?]);
        let (first_disk, first_nic) =
            if hv.disk_type == DiskType::ScsiHd { (nic_count, 0) } else { (0, disk_count) };
        let disks = (0..disk_count).map(|index| disk(&instance, index, Slot::Port(first_disk + index)));
        let (disks, dumps) = disks.collect::<Result<_, _>>()?;
        let nics = (0..nic_count).map(|index| self.nic(&instance, index, Slot::Port(first_nic + index)));
        let nics = Some(nics.collect::<Result<_, _>>()?);
        let os = head.optional("os", "the name of an OS", |name| OsName::parse(name).ok())?;
        let seconds: Option<u64> = head.optional("timestamp", "a number", parsed)?;
        let export = Export {
            uuid: Uuid::nil(),
            owner: None,
            is_missing: false,
            is_damaged: false,
            sequence: None,
            // An appliance may have any name, and the request has the one that counts.
            instance: instance.required("name", "a name", |name| {
                Some(InstanceName::parse(name).unwrap_or_else(|_| self.op.name.clone()))
            })?,
            node: self.source.node.clone(),
            path: self.source.export.clone(),
            disks,
            params,
            os: os.unwrap_or_else(|| OsName::parse("none").expect("none is a valid name")),
            created_ms: seconds.unwrap_or(0).saturating_mul(1000),
            did_shutdown: false,
            nics,
            tags: self.tags(&instance)?,
            os_is_image: false,
            cloud_init: None,
            generation: None,
            project: None,
        };
        if !self.obstacles.is_empty() {
            return Err(self.obstacles.join("; "));
        }
        manifest::check_settings(&export).map_err(|why| why.to_string())?;
        Ok((export, GanetiExport { dumps, warnings: std::mem::take(&mut self.warnings) }))
    }

    /// Clears the values of the section `instance` that say nothing, or that the request overrides.
    fn forget_open(&self, instance: &mut Section) {
        for key in ["hypervisor", "memory", "vcpus"] {
            instance.forget(key, &[AUTO], false);
        }
        for index in 0..NICS_MAX {
            let requested = self.op.nics.get(index).cloned().unwrap_or_default();
            let mut forget = |name: &str, open, is_overridden| {
                instance.forget(&format!("nic{index}_{name}"), open, is_overridden)
            };
            forget("mac", &[AUTO, "generate"], requested.mac.is_some());
            forget("ip", &[AUTO, "none"], requested.ip.is_some() || self.source.omitted.ip);
            forget("network", &[AUTO, "none"], requested.network.is_some() || self.source.omitted.network);
            forget("name", &[], requested.name.is_some());
            for name in ["mode", "link", "vlan"] {
                forget(name, &[AUTO], false);
            }
        }
        for (index, requested) in self.op.disks.iter().enumerate() {
            instance.forget(&format!("disk{index}_name"), &[], requested.name.is_some());
        }
    }

    fn instance_params(&mut self, ini: &Ini, instance: &Section) -> Result<InstanceParams, String> {
        let pairs = |name| Section::of(ini, name).map(|section| section.pairs);
        let hv = self.hypervisor(instance, pairs("hypervisor")?);
        let mut be = pairs("backend")?;
        be.retain(|_, value| value != AUTO);
        if let Some(memory) = be.remove("memory") {
            be.entry("maxmem".to_owned()).or_insert(memory);
        }
        // Old releases wrote these only in [instance].
        for (name, key) in [("maxmem", "memory"), ("vcpus", "vcpus")] {
            if let Some(value) = instance.get(key) {
                be.entry(name.to_owned()).or_insert_with(|| value.to_owned());
            }
        }
        let (op, mut public, private) = (self.op, pairs("os")?, pairs("os_private")?);
        // A name that is in both sections stays private.
        public.retain(|name, _| !private.contains_key(name));
        Ok(InstanceParams {
            hv,
            be: self.accept(params::translate(&be), &op.be, "-B "),
            os: self.accept(params::translate(&public), &op.os_params, "-O "),
            os_private: self.accept(
                params::translate(&private),
                &op.os_params_private,
                "--os-parameters-private ",
            ),
        })
    }

    fn hypervisor(&mut self, instance: &Section, mut pairs: Pairs) -> Overrides<HvParams> {
        if let Some(other) = instance.get("hypervisor").filter(|name| *name != "kvm" && !pairs.is_empty()) {
            let names = Vec::from_iter(pairs.keys().map(|name| shown(name))).join(", ");
            self.warnings
                .push(format!("the parameters of hypervisor {} are not imported: {names}", shown(other)));
            return Overrides::default();
        }
        pairs.values_mut().filter(|value| *value == "None").for_each(String::clear);
        let is_q35 = self.op.hv.get("machine_version").is_some_and(|it| it == RESET || it.contains("q35"));
        self.accept(params::of_instance(pairs), &self.op.hv, "-H ")
            .without(|name| is_q35 && name == "machine_layout")
    }

    /// Returns the parameters that the request does not override, and reports those of them that are omitted. `flag`
    /// precedes such an override.
    fn accept<T: ParamSet>(
        &mut self,
        found: Translated<T>,
        requested: &ParamChange<T>,
        flag: &str,
    ) -> Overrides<T> {
        for (name, omission) in found.omitted.into_iter().filter(|(name, _)| requested.get(name).is_none()) {
            let mut warn = |what: &str, why: &str| {
                self.warnings.push(visible_line(&format!("{} is not imported: {why}", shown(what))))
            };
            match omission {
                Omission::Harmless { what, why } => warn(&what, why),
                // No request could override it.
                Omission::Unknown { why } => warn(&name, &why),
                Omission::Unsupported { why, .. } => {
                    self.obstacles.push(format!("{why} ({flag}{name}={RESET} overrides it)"))
                }
            }
        }
        found.accepted.without(|name| requested.get(name).is_some())
    }

    fn nic(&mut self, instance: &Section, index: u8, slot: Slot) -> Result<ExportedNic, String> {
        let key = |name: &str| format!("nic{index}_{name}");
        let requested = self.op.nics.get(usize::from(index)).cloned().unwrap_or_default();
        let network = instance.get(&key("network")).and_then(|id| self.network(id, index));
        if !instance.pairs.contains_key(&key("mac")) {
            return Err(format!("{} is missing in [instance]", key("mac")));
        }
        let mac = instance.optional(&key("mac"), "a unicast MAC address", Mac::parse)?;
        self.unaddressed.extend(mac.is_none().then_some(usize::from(index)));
        // A network supplies the parameters of its NICs.
        let has_params = network.is_none() && !matches!(requested.network, Some(Change::Set(_)));
        let pair = |name: &str| {
            let value = instance.pairs.get(&key(name)).filter(|value| has_params && *value != "None")?;
            Some((name.to_owned(), value.clone()))
        };
        let pairs = ["mode", "link", "vlan"].into_iter().filter_map(pair).collect();
        Ok(ExportedNic {
            name: instance.optional(&key("name"), "a device name", DeviceName::parse)?,
            slot,
            // The request replaces this stand-in.
            mac: mac.unwrap_or(Mac([0xaa, 0, 0, 0, 0, index])),
            ip: instance.optional(&key("ip"), "an IP address", parsed::<IpAddr>)?.map(|ip| ip.to_canonical()),
            network,
            params: self.accept(params::translate(&pairs), &requested.params, &format!("--net {index}:")),
            inherited_groups: Default::default(),
        })
    }

    /// Finds a network by its UUID, or by its name, which old releases wrote.
    fn network(&mut self, id: &str, index: u8) -> Option<(Uuid, NetworkName)> {
        let found =
            self.cluster.networks.values().find(|it| parsed(id) == Some(it.uuid) || it.name.as_str() == id);
        if found.is_none() {
            self.obstacles.push(format!(
                "NIC {index} is in the unknown network {} (--net {index}:network=NAME or --net {index}:network=none overrides it)",
                shown(id)
            ));
        }
        found.map(|it| (it.uuid, it.name.clone()))
    }

    fn tags(&self, instance: &Section) -> Result<Tags, String> {
        let tags =
            instance.pairs.get("tags").filter(|_| !self.source.omitted.tags && self.op.tags.is_empty());
        let tags = tags.into_iter().flat_map(|tags| tags.split_whitespace()).map(Tag::parse);
        let refuse = |why: String| format!("{why} (--no-tags omits the tags)");
        let tags = tags.collect::<Result<Tags, _>>().map_err(|why| refuse(why.to_string()))?;
        Tags::default().with(&tags).map_err(|why| refuse(why.to_string()))
    }
}

fn disk(instance: &Section, index: u8, slot: Slot) -> Result<(ExportedDisk, DumpName), String> {
    let key = |name: &str| format!("disk{index}_{name}");
    let size = |text: &str| parsed(text).filter(|mib| (1..=DISK_MIB_MAX).contains(mib));
    let disk = ExportedDisk {
        serial: None,
        id: None,
        is_blank: false,
        pool: None,
        name: instance.optional(&key("name"), "a device name", DeviceName::parse)?,
        slot,
        size_mib: instance.required(&key("size"), &format!("1 to {DISK_MIB_MAX} MiB"), size)?,
        params: Overrides::default(),
    };
    Ok((disk, instance.required(&key("dump"), "a file name without a directory", DumpName::parse)?))
}
