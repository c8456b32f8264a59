//! Explicit conversions for operations whose message differs from their core type.

use muster_core::{
    hooks::{DirectoryPolicy, HooksVersion},
    hypervisor::{HypervisorKind, is_interface},
    master_address::{MasterAddress, MasterIp},
    networks::LinkMode,
    node_access::NodeAccessChange,
    ops::{
        Change, ClientCertificateSign, ClusterInit, ClusterModify, DefaultsChange, DisksRecreate,
        HookLimitsChange, NetworkConnect, NetworkModify, OnErrorChange,
    },
    params::{NicParams, ParamSet},
};

use super::super::message::{read_list, write_list};
use super::{
    Field, Message, WireError, fields,
    short_forms::{merge, single},
};
use crate::{
    convert::{
        hook_policy::{limits_change, modes},
        hooks::{HookWireError, version_from_wire, version_to_wire},
    },
    v1,
};

/// Longest signing request in bytes: a request with a large RSA key has a tenth of it.
const CSR_BYTES_MAX: usize = 16 * 1024;
/// Most nodes of an instance: its primary and its secondary.
const NODES_MAX: usize = 2;

/// A version of the hook interface, where one is given.
fn hooks_version(field: &'static str, number: Option<u32>) -> Result<Option<HooksVersion>, WireError> {
    let wrong = |number: u32| WireError::wrong(field, &number.to_string(), "expected 1 or 2");
    number.map(|number| version_from_wire(number).ok_or_else(|| wrong(number))).transpose()
}

/// Why an interface's name is refused.
const INTERFACE: &str =
    "expected an interface name of at most 15 letters, digits, dots, hyphens and underscores";

fn master_netdev(name: Option<String>) -> Result<Option<String>, WireError> {
    match name {
        Some(name) if !is_interface(&name) => Err(WireError::wrong("master_netdev", &name, INTERFACE)),
        name => Ok(name),
    }
}

fn master_ip(text: &str) -> Result<MasterIp, WireError> {
    let right = "expected the address of a host, such as 192.0.2.10 or 192.0.2.10/24";
    text.parse().map_err(|_| WireError::wrong("master_ip", text, right))
}

impl Message for muster_core::ops::ClusterReconcile {
    type Wire = v1::ClusterReconcile;

    fn read(wire: Self::Wire) -> Result<Self, WireError> {
        let instances: Vec<_> = Field::read("instances", wire.instances)?;
        let keep: Vec<String> = Field::read("keep", wire.keep)?;
        if let Some(first) = keep.first().filter(|_| instances.len() != 1) {
            return Err(WireError::wrong("keep", first, "it needs exactly one instance"));
        }
        Ok(Self { instances, keep, found: None })
    }

    fn write(self) -> Self::Wire {
        v1::ClusterReconcile { instances: self.instances.write(), keep: self.keep }
    }
}

impl Message for muster_core::ops::InstanceRestore {
    type Wire = v1::InstanceRestore;

    fn read(wire: Self::Wire) -> Result<Self, WireError> {
        Ok(Self {
            nodes: Field::read("nodes", wire.nodes)?,
            overwrite_disks: Field::read("overwrite_disks", wire.overwrite_disks)?,
            placement: Field::read("placement", wire.placement)?,
            ..Self::new(Field::read("instance", wire.instance)?, Field::read("backup", wire.backup)?)
        })
    }

    fn write(self) -> Self::Wire {
        v1::InstanceRestore {
            instance: self.instance.write(),
            backup: self.backup.write(),
            nodes: self.nodes.write(),
            overwrite_disks: self.overwrite_disks.write(),
            placement: self.placement.write(),
        }
    }
}

impl Message for muster_core::ops::SiteRestore {
    type Wire = v1::SiteRestore;

    fn read(wire: Self::Wire) -> Result<Self, WireError> {
        let placement = Field::read("placement", wire.placement)?;
        Ok(Self {
            start: wire.start,
            take_over: wire.take_over,
            allow_empty_disks: wire.allow_empty_disks,
            placement,
            ..Self::new(Field::read("remote", wire.remote)?)
        })
    }

    fn write(self) -> Self::Wire {
        v1::SiteRestore {
            remote: self.remote.write(),
            start: self.start,
            take_over: self.take_over,
            allow_empty_disks: self.allow_empty_disks,
            placement: self.placement.write(),
        }
    }
}

impl Message for muster_core::ops::RemotePrune {
    type Wire = v1::RemotePrune;

    fn read(wire: Self::Wire) -> Result<Self, WireError> {
        Ok(Self::new(Field::read("name", wire.name)?, Field::read("forget", wire.forget)?))
    }

    fn write(self) -> Self::Wire {
        v1::RemotePrune { name: self.name.write(), forget: self.forget.write() }
    }
}

impl Message for ClusterInit {
    type Wire = v1::ClusterInit;
    fn read(wire: v1::ClusterInit) -> Result<Self, WireError> {
        Ok(ClusterInit {
            name: Field::read("name", wire.name)?,
            hypervisor: match wire.hypervisor.as_str() {
                "" => HypervisorKind::Qemu,
                name => fields::hypervisor("hypervisor", name)?,
            },
            hooks_version: hooks_version("hooks_version", wire.hooks_version)?.unwrap_or_default(),
            master_address: match (master_netdev(wire.master_netdev)?, wire.master_ip) {
                (Some(netdev), Some(ip)) => Some(MasterAddress { netdev, ip: master_ip(&ip)? }),
                (None, None) => None,
                (Some(_), None) => return Err(WireError::Missing { field: "master_ip" }),
                (None, Some(_)) => return Err(WireError::Missing { field: "master_netdev" }),
            },
            defaults: Field::read("defaults", wire.defaults)?,
            ganeti_compat: wire.ganeti_compat,
            allow_paths: fields::all_parsed("allow_paths", &wire.allow_paths)?,
            address: Field::read("address", wire.address)?,
        })
    }
    fn write(self) -> v1::ClusterInit {
        let op = self;
        v1::ClusterInit {
            address: op.address.map(|ip| ip.to_string()),
            name: op.name.into(),
            hypervisor: op.hypervisor.as_str().to_owned(),
            hooks_version: Some(version_to_wire(op.hooks_version)),
            master_ip: op.master_address.as_ref().map(|address| address.ip.to_string()),
            master_netdev: op.master_address.map(|address| address.netdev),
            defaults: op.defaults.write(),
            ganeti_compat: op.ganeti_compat,
            allow_paths: fields::all_texts(op.allow_paths),
        }
    }
}

/// Reads a change of the defaults with its two short forms.
fn read_defaults(
    wire: Option<v1::DefaultsChange>,
    accel: Option<String>,
    nic: Option<String>,
) -> Result<DefaultsChange, WireError> {
    let long = DefaultsChange::read("defaults", wire)?;
    let nic = nic.map(|nic| fields::nic("nic", &nic)).transpose()?.unwrap_or_default();
    Ok(DefaultsChange {
        hv: merge(("defaults.hv_params", long.hv), single("accel", "accel", accel)?)?,
        nic: merge(("defaults.nic_params", long.nic), ("nic", nic))?,
        ..long
    })
}

impl Message for ClusterModify {
    type Wire = v1::ClusterModify;
    fn read(wire: v1::ClusterModify) -> Result<Self, WireError> {
        let hooks = wire.hooks.unwrap_or_default();
        let known = |field| {
            move |error: HookWireError| WireError::wrong(field, &error.to_string(), "expected a known value")
        };
        let policy = DirectoryPolicy::try_from(&hooks).map_err(known("hooks"))?;
        let on_error = match (policy.on_error, wire.on_error_default) {
            (Some(_), true) => {
                let right = "hooks.on_error is also set: give only one of them";
                return Err(WireError::wrong("on_error_default", "true", right));
            }
            (on_error, false) => on_error.map(OnErrorChange::Set),
            (None, true) => Some(OnErrorChange::Default),
        };
        Ok(ClusterModify {
            hooks_version: hooks_version("hooks.version", hooks.version)?,
            exit_codes: policy.exit_codes,
            on_error,
            unreachable: policy.unreachable,
            timeout: policy.timeout,
            master_required: hooks.master_required,
            timeout_max_ms: hooks.timeout_max_ms,
            defaults: read_defaults(wire.defaults, wire.accel, wire.nic)?,
            ganeti_compat: wire.ganeti_compat,
            fence_command: wire.fence_command,
            resume_limit_ms: wire.resume_limit_ms,
            master_netdev: master_netdev(wire.master_netdev)?,
            master_ip: match wire.master_ip.as_deref() {
                None => None,
                Some("") => Some(Change::Clear),
                Some(ip) => Some(Change::Set(master_ip(ip)?)),
            },
            hook_limits: HookLimitsChange {
                modes: modes(&wire.hook_modes).map_err(known("hook_modes"))?,
                ..limits_change(&hooks, &wire.hook_policy).map_err(known("hook_policy"))?
            },
            allowed: NodeAccessChange {
                allow_commands: fields::all_parsed("allow_commands", &wire.allow_commands)?,
                disallow_commands: fields::all_parsed("disallow_commands", &wire.disallow_commands)?,
                allow_files: fields::all_parsed("allow_files", &wire.allow_files)?,
                disallow_files: fields::all_parsed("disallow_files", &wire.disallow_files)?,
                allow_paths: fields::all_parsed("allow_paths", &wire.allow_paths)?,
                disallow_paths: fields::all_parsed("disallow_paths", &wire.disallow_paths)?,
            },
        })
    }
    fn write(self) -> v1::ClusterModify {
        let op = self;
        let policy = DirectoryPolicy {
            exit_codes: op.exit_codes,
            on_error: if let Some(OnErrorChange::Set(on_error)) = op.on_error {
                Some(on_error)
            } else {
                None
            },
            unreachable: op.unreachable,
            timeout: op.timeout,
            warn_ms: op.hook_limits.warn_ms,
            kill_ms: op.hook_limits.kill_ms,
            budget_ms: op.hook_limits.budget_ms,
            ..DirectoryPolicy::default()
        };
        let hooks = v1::HookPolicy {
            master_required: op.master_required,
            timeout_max_ms: op.timeout_max_ms,
            version: op.hooks_version.map(version_to_wire),
            ..policy.into()
        };
        v1::ClusterModify {
            hooks: Some(hooks),
            on_error_default: op.on_error == Some(OnErrorChange::Default),
            defaults: op.defaults.write(),
            accel: None,
            nic: None,
            ganeti_compat: op.ganeti_compat,
            fence_command: op.fence_command,
            resume_limit_ms: op.resume_limit_ms,
            master_netdev: op.master_netdev,
            master_ip: op.master_ip.map(|change| match change {
                Change::Set(ip) => ip.to_string(),
                Change::Clear => String::new(),
            }),
            hook_modes: op
                .hook_limits
                .modes
                .into_iter()
                .map(|it| v1::HookMode { script: it.script, mode: it.mode.into() })
                .collect(),
            hook_policy: op.hook_limits.directories.into_iter().map(Into::into).collect(),
            allow_commands: fields::all_texts(op.allowed.allow_commands),
            disallow_commands: fields::all_texts(op.allowed.disallow_commands),
            allow_files: fields::all_texts(op.allowed.allow_files),
            disallow_files: fields::all_texts(op.allowed.disallow_files),
            allow_paths: fields::all_texts(op.allowed.allow_paths),
            disallow_paths: fields::all_texts(op.allowed.disallow_paths),
        }
    }
}

impl Message for ClientCertificateSign {
    type Wire = v1::ClientCertificateSign;
    fn read(wire: v1::ClientCertificateSign) -> Result<Self, WireError> {
        let role = Field::read("role", wire.role)?;
        if wire.csr_der.is_empty() {
            return Err(WireError::Missing { field: "csr_der" });
        }
        if wire.csr_der.len() > CSR_BYTES_MAX {
            let size = format!("{} bytes", wire.csr_der.len());
            return Err(WireError::wrong("csr_der", &size, "expected at most 16384 bytes"));
        }
        Ok(ClientCertificateSign {
            name: fields::client("name", &wire.name)?,
            role,
            is_gateway: wire.gateway,
            project: Field::read("project", wire.project)?,
            csr_hex: muster_host::hex_of(&wire.csr_der),
        })
    }
    fn write(self) -> v1::ClientCertificateSign {
        let op = self;
        v1::ClientCertificateSign {
            name: op.name.into(),
            role: op.role.as_str().to_owned(),
            csr_der: muster_host::hex_bytes(&op.csr_hex).unwrap_or_default(),
            gateway: op.is_gateway,
            project: op.project.write(),
        }
    }
}

impl Message for DisksRecreate {
    type Wire = v1::DisksRecreate;
    fn read(wire: v1::DisksRecreate) -> Result<Self, WireError> {
        if wire.nodes.len() > NODES_MAX {
            let found = format!("{} nodes", wire.nodes.len());
            return Err(WireError::wrong("nodes", &found, "expected a primary and a secondary node"));
        }
        Ok(DisksRecreate {
            instance: Field::read("instance", wire.instance)?,
            disks: Field::read("disks", wire.disks)?,
            nodes: Field::read("nodes", wire.nodes)?,
            placement: Field::read("placement", wire.placement)?,
        })
    }
    fn write(self) -> v1::DisksRecreate {
        let op = self;
        v1::DisksRecreate {
            instance: op.instance.write(),
            disks: op.disks.write(),
            nodes: op.nodes.write(),
            placement: op.placement.write(),
        }
    }
}

impl Message for NetworkConnect {
    type Wire = v1::NetworkConnect;
    fn read(wire: v1::NetworkConnect) -> Result<Self, WireError> {
        let mode = fields::present("mode", &wire.mode)?;
        let mode = LinkMode::parse(&mode.to_ascii_lowercase())
            .ok_or_else(|| WireError::wrong("mode", mode, "expected bridged or routed"))?;
        let is_main_table = mode == LinkMode::Routed && wire.link.is_empty();
        if !is_main_table && !is_interface(&wire.link) {
            return Err(WireError::wrong("link", &wire.link, INTERFACE));
        }
        let vlan = fields::params("vlan", NicParams::canonical("vlan", &wire.vlan))?;
        if mode == LinkMode::Routed && !vlan.is_empty() {
            return Err(WireError::wrong(
                "vlan",
                &wire.vlan,
                "expected an empty value unless the mode is bridged",
            ));
        }
        Ok(NetworkConnect {
            network: fields::network("network", &wire.network)?,
            group: fields::group("group", &wire.group)?,
            mode,
            vlan,
            link: wire.link,
        })
    }
    fn write(self) -> v1::NetworkConnect {
        let op = self;
        v1::NetworkConnect {
            network: op.network.into(),
            group: op.group.into(),
            mode: op.mode.as_str().to_owned(),
            link: op.link,
            vlan: op.vlan,
        }
    }
}

impl Message for NetworkModify {
    type Wire = v1::NetworkModify;
    fn read(wire: v1::NetworkModify) -> Result<Self, WireError> {
        let v1::NetworkModify {
            name,
            gateway,
            subnet6,
            gateway6,
            mac_prefix,
            reserve,
            release,
            dns,
            spoof_filter,
            security_groups,
        } = wire;
        Ok(NetworkModify {
            name: Field::read("name", name)?,
            gateway: Field::read("gateway", gateway)?,
            subnet6: Field::read("subnet6", subnet6)?,
            gateway6: Field::read("gateway6", gateway6)?,
            mac_prefix: Field::read("mac_prefix", mac_prefix)?,
            reserve: Field::read("reserve", reserve)?,
            release: Field::read("release", release)?,
            dns: read_list("dns", dns)?,
            security_groups: Field::read("security_groups", security_groups.map(|list| list.items))?,
            spoof_filter,
        })
    }
    fn write(self) -> v1::NetworkModify {
        let NetworkModify {
            name,
            gateway,
            subnet6,
            gateway6,
            mac_prefix,
            reserve,
            release,
            dns,
            spoof_filter,
            security_groups,
        } = self;
        v1::NetworkModify {
            name: name.write(),
            gateway: gateway.write(),
            subnet6: subnet6.write(),
            gateway6: gateway6.write(),
            mac_prefix: mac_prefix.write(),
            reserve: reserve.write(),
            release: release.write(),
            dns: write_list(dns),
            security_groups: security_groups.write().map(|items| v1::TextList { items }),
            spoof_filter,
        }
    }
}
