//! Pure functions that build the environment and the arguments of an OS definition's scripts. Names and values follow
//! `OSCoreEnv` and `OSEnvironment` in Ganeti's `backend.py`, because existing definitions read them.

use std::{collections::BTreeMap, fs::File};

use muster_core::{
    calls::OsContext,
    names::OsName,
    params::{HvParams, NicMode, OsParams, Overrides, ParamValue, Params},
    spec::{DiskSpec, GuestSpec, NetworkSpec, NicSpec},
};

use super::interface::Scripts;
use crate::storage::DiskAddress;

/// The last version of the interface whose scripts take arguments.
const ARGUMENTS_VERSION: u32 = 5;

/// The operation for which a script is run.
#[derive(Debug, Clone, Copy)]
pub(super) enum Purpose<'a> {
    /// A system is to be installed.
    Create,
    /// It is to be installed in place of another.
    Reinstall,
    /// The instance has another name now.
    Rename { old_name: &'a str },
    /// The disk at an index is to be restored from a dump.
    Import { index: usize, dump: &'a File },
}

type Variables = Vec<(String, String)>;

/// Prefixes the names of the variables that have a value, and drops the others.
fn variables<'a>(prefix: &str, values: impl IntoIterator<Item = (&'a str, Option<String>)>) -> Variables {
    values.into_iter().filter_map(|(name, value)| Some((format!("{prefix}{name}"), value?))).collect()
}

/// Returns the variables about the definition and its parameters, which are all that `verify` gets.
pub(super) fn definition_environment(
    os: &OsName,
    params: &Overrides<OsParams>,
    context: &OsContext,
    scripts: &Scripts,
) -> Variables {
    // As in Ganeti, a definition without variants does not even get a forced one.
    let variant = scripts.default_variant.as_deref().map(|default| os.variant().unwrap_or(default));
    let mut env = variables(
        "",
        [
            ("OS_API_VERSION", Some(scripts.version.to_string())),
            ("OS_NAME", Some(os.base().to_string())),
            ("OS_VARIANT", Some(variant.unwrap_or_default().to_owned())),
            ("DEBUG_LEVEL", Some("0".to_owned())),
        ],
    );
    let variable = |name: &str| format!("OSP_{}", name.to_ascii_uppercase().replace('-', "_"));
    // Of several values for one variable, the last remains.
    let layers = params.iter().chain(context.private.iter()).chain(context.secret.0.iter());
    env.extend(layers.map(|(name, value)| (variable(name), value.to_owned())).collect::<BTreeMap<_, _>>());
    env
}

/// Returns all variables but `PATH`. `addresses` has an entry for each data disk of the guest.
pub(super) fn environment(
    guest: &GuestSpec,
    context: &OsContext,
    addresses: &[DiskAddress],
    scripts: &Scripts,
    purpose: Purpose<'_>,
) -> Variables {
    let mut env = definition_environment(&guest.os, &guest.os_params, context, scripts);
    env.extend(context_variables(context));
    let of_purpose = match purpose {
        Purpose::Create => ("", None),
        Purpose::Reinstall => ("INSTANCE_REINSTALL", Some("1".to_owned())),
        Purpose::Rename { old_name } => ("OLD_INSTANCE_NAME", Some(old_name.to_owned())),
        Purpose::Import { index, .. } => {
            let path = addresses.get(index).map(|address| address.path().display().to_string());
            env.extend(variables("IMPORT_", [("DEVICE", path.clone()), ("DISK_PATH", path)]));
            ("IMPORT_INDEX", Some(index.to_string()))
        }
    };
    env.extend(variables(
        "",
        [
            ("INSTANCE_NAME", Some(guest.name.to_string())),
            ("INSTANCE_UUID", Some(guest.uuid.to_string())),
            ("INSTANCE_OS", Some(guest.os.to_string())),
            of_purpose,
            ("HYPERVISOR", Some(guest.hypervisor.ganeti_name().to_owned())),
            ("DISK_COUNT", Some(guest.data_disks().count().to_string())),
            ("NIC_COUNT", Some(guest.nics.len().to_string())),
        ],
    ));
    for (index, (disk, address)) in guest.data_disks().zip(addresses).enumerate() {
        env.extend(disk_variables(guest, index, disk, address));
    }
    for (index, nic) in guest.nics.iter().enumerate() {
        env.extend(nic_variables(guest, index, nic));
    }
    // Unlike in hooks, Ganeti leaves these names in lower case.
    env.extend(variables("INSTANCE_BE_", guest.be.entries().map(|(def, value)| (def.name, Some(value)))));
    env.extend(variables("INSTANCE_HV_", guest.hv.entries().map(|(def, value)| (def.name, Some(value)))));
    env.extend(variables(
        "INSTANCE_HV_",
        HvParams::OTHERS.iter().map(|def| (def.name, Some(def.default.to_owned()))),
    ));
    env
}

/// Returns the arguments of a script, as Ganeti 1.2 passed them. Its instances always had a swap disk.
pub(super) fn arguments(
    guest: &GuestSpec,
    addresses: &[DiskAddress],
    scripts: &Scripts,
    purpose: Purpose<'_>,
) -> Vec<String> {
    if scripts.version > ARGUMENTS_VERSION {
        return Vec::new();
    }
    let names = match purpose {
        Purpose::Create | Purpose::Reinstall | Purpose::Import { .. } => vec!["-i", guest.name.as_str()],
        Purpose::Rename { old_name } => vec!["-o", old_name, "-n", guest.name.as_str()],
    };
    let disks = ["-b", "-s"].into_iter().zip(addresses);
    let disks = disks.flat_map(|(option, address)| [option.to_owned(), address.path().display().to_string()]);
    names.into_iter().map(str::to_owned).chain(disks).collect()
}

/// Returns the nodes and times, which a job from before 0.2.0 lacks.
fn context_variables(context: &OsContext) -> Variables {
    let Some((primary, secondaries)) = context.nodes.split_first() else { return Vec::new() };
    let values = [
        ("PRIMARY_NODE", primary.to_string()),
        ("SECONDARY_NODES", words(secondaries)),
        ("CTIME", seconds(context.created_ms)),
        ("MTIME", seconds(context.modified_ms)),
    ];
    variables("INSTANCE_", values.map(|(name, value)| (name, Some(value))))
}

/// Formats a time as Python formats a number of seconds.
fn seconds(time_ms: u64) -> String {
    let fraction = format!("{:03}", time_ms % 1000);
    format!("{}.{:0<1}", time_ms / 1000, fraction.trim_end_matches('0'))
}

fn words(items: &[impl ToString]) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

fn disk_variables(guest: &GuestSpec, index: usize, disk: &DiskSpec, address: &DiskAddress) -> Variables {
    let backend = match address {
        DiskAddress::File(_) | DiskAddress::Network { .. } => "file:loop",
        DiskAddress::Device(_) => "block",
    };
    let values = [
        ("PATH", Some(address.path().display().to_string())),
        ("SIZE", Some(disk.size_mib.to_string())),
        ("UUID", Some(disk.id.to_string())),
        ("NAME", disk.name.as_ref().map(ToString::to_string)),
        ("ACCESS", Some("rw".to_owned())),
        ("FRONTEND_TYPE", Some(guest.hv.disk_type.show())),
        ("BACKEND_TYPE", Some(backend.to_owned())),
    ];
    variables(&format!("DISK_{index}_"), values)
}

fn nic_variables(guest: &GuestSpec, index: usize, nic: &NicSpec) -> Variables {
    let params = &nic.params;
    // Ganeti has no user-mode NICs, so its scripts would not know that mode.
    let with_tap = |value: String| Some(value).filter(|value| params.mode.has_tap() && !value.is_empty());
    let values = [
        ("MAC", Some(nic.mac.to_string())),
        ("UUID", Some(nic.id.to_string())),
        ("NAME", nic.name.as_ref().map(ToString::to_string)),
        ("FRONTEND_TYPE", Some(guest.hv.nic_type.show())),
        ("IP", nic.ip.map(|ip| ip.to_string())),
        ("MODE", with_tap(params.mode.show())),
        ("LINK", with_tap(params.link.show())),
        ("BRIDGE", with_tap(params.link.show()).filter(|_| params.mode == NicMode::Bridged)),
        ("VLAN", with_tap(params.vlan.show())),
    ];
    let mut env = variables(&format!("NIC_{index}_"), values);
    env.extend(nic.network_info.iter().flat_map(|network| network_variables(index, nic, network)));
    env
}

fn network_variables(index: usize, nic: &NicSpec, network: &NetworkSpec) -> Variables {
    let values = [
        ("NAME", Some(network.name.to_string())),
        ("UUID", nic.network.map(|uuid| uuid.to_string())),
        ("TAGS", Some(network.tags.to_texts().join(" "))),
        ("SUBNET", Some(network.subnet.to_string())),
        ("GATEWAY", network.gateway.map(|ip| ip.to_string())),
        ("SUBNET6", network.subnet6.map(|subnet| subnet.to_string())),
        ("GATEWAY6", network.gateway6.map(|ip| ip.to_string())),
        ("MAC_PREFIX", network.mac_prefix.as_ref().map(|prefix| prefix.as_str().to_owned())),
        // Ganeti's networks have no name servers.
        ("DNS", Some(words(&network.dns)).filter(|dns| !dns.is_empty())),
    ];
    variables(&format!("NIC_{index}_NETWORK_"), values)
}

#[cfg(test)]
mod tests {
    use muster_core::{
        devices::Slot,
        hypervisor::HypervisorKind,
        names::NodeName,
        params::{DiskType, Memory, NicType, SecretOsParams},
    };

    use super::*;
    use crate::{os::interface::Declared, samples};

    /// The keys of `HVC_DEFAULTS["kvm"]` and `BEC_DEFAULTS` in Ganeti 3.0.
    const GANETI_HV: &str = "acpi boot_order cdrom2_image_path cdrom_disk_type cdrom_image_path cpu_cores cpu_mask \
        cpu_sockets cpu_threads cpu_type disk_aio disk_cache disk_discard disk_type \
        floppy_image_path initrd_path kernel_args kernel_path keymap kvm_extra kvm_flag kvm_path \
        kvm_pci_reservations machine_version mem_path migration_bandwidth migration_caps \
        migration_downtime migration_mode migration_port nic_type reboot_behavior root_path \
        scsi_controller_type security_domain security_model serial_console serial_speed soundhw \
        spice_bind spice_image_compression spice_ip_version spice_jpeg_wan_compression \
        spice_password_file spice_playback_compression spice_streaming_video spice_tls_ciphers \
        spice_use_tls spice_use_vdagent spice_zlib_glz_wan_compression usb_devices usb_mouse \
        use_chroot use_guest_agent use_localtime user_shutdown vga vhost_net virtio_net_queues \
        vnc_bind_address vnc_password_file vnc_tls vnc_x509_path vnc_x509_verify vnet_hdr";
    const GANETI_BE: &str = "always_failover auto_balance maxmem minmem spindle_use vcpus";

    fn scripts(version: u32, variants: &[&str]) -> Scripts {
        let default_variant = variants.first().map(ToString::to_string);
        Scripts {
            folder: "/os".into(),
            version,
            declared: Declared::default(),
            default_variant,
            verifies: false,
        }
    }

    fn addresses() -> [DiskAddress; 2] {
        ["/srv/a.raw", "/srv/b.raw"].map(|path| DiskAddress::File(path.into()))
    }

    fn shown(guest: &GuestSpec, variants: &[&str], purpose: Purpose<'_>, prefixes: &[&str]) -> String {
        select(
            environment(guest, &OsContext::default(), &addresses(), &scripts(20, variants), purpose),
            prefixes,
        )
    }

    /// Returns the variables whose names start with one of the prefixes, as `NAME=VALUE` separated by spaces.
    fn select(mut env: Variables, prefixes: &[&str]) -> String {
        env.retain(|(name, _)| prefixes.iter().any(|prefix| name.starts_with(prefix)));
        env.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn the_variant_defaults_to_the_first() {
        let check = |os, variants| {
            shown(&samples::guest(os), variants, Purpose::Create, &["OS_N", "OS_V", "INSTANCE_OS"])
        };
        assert_eq!(check("debian", &[]), "OS_NAME=debian OS_VARIANT= INSTANCE_OS=debian");
        assert_eq!(check("debian+c", &[]), "OS_NAME=debian OS_VARIANT= INSTANCE_OS=debian+c");
        assert_eq!(check("debian", &["b", "a"]), "OS_NAME=debian OS_VARIANT=b INSTANCE_OS=debian");
        assert_eq!(check("debian+c", &["b", "a"]), "OS_NAME=debian OS_VARIANT=c INSTANCE_OS=debian+c");
    }

    #[test]
    fn every_disk_and_nic_has_variables() {
        let mut guest = samples::guest("debian");
        (guest.hv.disk_type, guest.hv.nic_type) = (DiskType::Ide, NicType::E1000);
        guest.disks.push(samples::disk(3, Some("data")));
        guest.disks.push(DiskSpec { slot: Some(Slot::Firmware), ..samples::disk(4, Some("efivars")) });
        guest.nics = vec![
            samples::nic(4, &[("mode", "bridged"), ("link", "br0"), ("vlan", "100:7")]),
            samples::nic(5, &[("mode", "routed"), ("link", "200")]),
            samples::nic(6, &[("link", "br0")]),
        ];
        guest.nics[1].ip = "192.0.2.7".parse().ok();
        let check = |prefixes| {
            shown(&guest, &[], Purpose::Create, prefixes).replace("00000000-0000-0000-0000-00000000000", "")
        };
        assert_eq!(
            check(&["DISK_COUNT", "NIC_COUNT", "DISK_0_PATH", "DISK_0_NAME", "DISK_2"]),
            "DISK_COUNT=2 NIC_COUNT=3 DISK_0_PATH=/srv/a.raw"
        );
        assert_eq!(
            check(&["DISK_1"]).replace("DISK_1_", ""),
            "PATH=/srv/b.raw SIZE=2 UUID=d NAME=data ACCESS=rw FRONTEND_TYPE=ide BACKEND_TYPE=file:loop"
        );
        assert_eq!(
            check(&["NIC_0"]).replace("NIC_0_", ""),
            "MAC=aa:00:00:00:00:04 UUID=4 FRONTEND_TYPE=e1000 MODE=bridged LINK=br0 BRIDGE=br0 VLAN=.100:7"
        );
        assert_eq!(
            check(&["NIC_1"]).replace("NIC_1_", ""),
            "MAC=aa:00:00:00:00:05 UUID=5 FRONTEND_TYPE=e1000 IP=192.0.2.7 MODE=routed LINK=200"
        );
        assert_eq!(
            check(&["NIC_2"]).replace("NIC_2_", ""),
            "MAC=aa:00:00:00:00:06 UUID=6 FRONTEND_TYPE=e1000"
        );
    }

    #[test]
    fn every_parameter_has_a_variable() {
        let mut guest = samples::guest("debian");
        guest.os_params = Overrides::from_pairs([("root-fs", "xfs")]).unwrap();
        let check = |prefixes| shown(&guest, &[], Purpose::Create, prefixes);
        assert_eq!(
            check(&["OSP_", "INSTANCE_BE_vcpus", "INSTANCE_HV_serial_console"]),
            "OSP_ROOT_FS=xfs INSTANCE_BE_vcpus=2 INSTANCE_BE_vcpus_ceiling= INSTANCE_HV_serial_console=True"
        );
        let all = check(&["INSTANCE_"]);
        for (kind, names) in [("HV", GANETI_HV), ("BE", GANETI_BE)] {
            for name in names.split_whitespace() {
                assert_eq!(all.matches(&format!(" INSTANCE_{kind}_{name}=")).count(), 1, "{name}");
            }
        }
        guest.be.maxmem = Memory(2048);
        assert_eq!(
            shown(
                &guest,
                &[],
                Purpose::Create,
                &["INSTANCE_BE_max", "INSTANCE_HV_kernel", "INSTANCE_HV_acpi"]
            ),
            "INSTANCE_BE_maxmem=2048 INSTANCE_HV_kernel_path= INSTANCE_HV_kernel_args=ro INSTANCE_HV_acpi=True"
        );
    }

    #[test]
    fn secret_parameters_override_private_and_public_ones() {
        let public = Overrides::from_pairs([("a", "public"), ("b-1", "public"), ("c", "public")]).unwrap();
        let context = OsContext {
            private: Overrides::from_pairs([("b_1", "private"), ("c", "private")]).unwrap(),
            secret: SecretOsParams(Overrides::from_pairs([("c", "secret")]).unwrap()),
            ..OsContext::default()
        };
        let env = definition_environment(&samples::guest("debian").os, &public, &context, &scripts(20, &[]));
        assert_eq!(select(env, &["OSP_"]), "OSP_A=public OSP_B_1=private OSP_C=secret");
    }

    #[test]
    fn nodes_and_times_are_set_if_the_master_sent_them() {
        assert_eq!(context_variables(&OsContext::default()), []);
        let nodes = ["node1", "node2"].map(|name| NodeName::parse(name).unwrap()).into();
        let context = OsContext { nodes, created_ms: 17_000, modified_ms: 18_050, ..OsContext::default() };
        assert_eq!(
            select(context_variables(&context), &[""]).replace("INSTANCE_", ""),
            "PRIMARY_NODE=node1 SECONDARY_NODES=node2 CTIME=17.0 MTIME=18.05"
        );
    }

    #[test]
    fn only_version_5_gets_arguments() {
        let check = |version, disks: usize, purpose| {
            arguments(&samples::guest("debian"), &addresses()[..disks], &scripts(version, &[]), purpose)
                .join(" ")
        };
        assert_eq!(check(5, 2, Purpose::Create), "-i web1 -b /srv/a.raw -s /srv/b.raw");
        assert_eq!(check(5, 1, Purpose::Reinstall), "-i web1 -b /srv/a.raw");
        assert_eq!(
            check(5, 2, Purpose::Rename { old_name: "web0" }),
            "-o web0 -n web1 -b /srv/a.raw -s /srv/b.raw"
        );
        assert_eq!(check(10, 2, Purpose::Create), "");
    }

    #[test]
    fn a_reinstallation_and_a_rename_are_marked() {
        let guest = GuestSpec { hypervisor: HypervisorKind::Qemu, ..samples::guest("debian") };
        let check = |purpose| {
            shown(&guest, &[], purpose, &["OS_API", "DEBUG", "INSTANCE_N", "INSTANCE_RE", "OLD_", "HYP"])
        };
        let begin = "OS_API_VERSION=20 DEBUG_LEVEL=0 INSTANCE_NAME=web1";
        assert_eq!(check(Purpose::Create), format!("{begin} HYPERVISOR=kvm"));
        assert_eq!(check(Purpose::Reinstall), format!("{begin} INSTANCE_REINSTALL=1 HYPERVISOR=kvm"));
        assert_eq!(
            check(Purpose::Rename { old_name: "web0" }),
            format!("{begin} OLD_INSTANCE_NAME=web0 HYPERVISOR=kvm")
        );
    }
}
