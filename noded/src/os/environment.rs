//! A pure function that builds the environment of an OS definition's scripts. The names are those of Ganeti's OS
//! interface, because existing definitions read them.

use muster_core::{
    params::{NicMode, ParamValue, Params},
    spec::{DiskSpec, GuestSpec, NicSpec},
};

use super::definition::Scripts;
use crate::storage::DiskAddress;

/// The operation for which a script is run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose<'a> {
    /// A system is to be installed.
    Create,
    /// It is to be installed in place of another.
    Reinstall,
    /// The instance has another name now.
    Rename { old_name: &'a str },
}

type Variables = Vec<(String, String)>;

/// Prefixes the names of the variables that have a value, and drops the others.
fn variables<'a>(prefix: &str, values: impl IntoIterator<Item = (&'a str, Option<String>)>) -> Variables {
    values.into_iter().filter_map(|(name, value)| Some((format!("{prefix}{name}"), value?))).collect()
}

/// Returns the variables about the definition and its parameters, which are all that `verify` gets.
pub(super) fn definition_environment(guest: &GuestSpec, scripts: &Scripts) -> Variables {
    let variant = guest.os.variant().or(scripts.declared.variants.first().map(String::as_str));
    let mut env = variables(
        "",
        [
            ("OS_API_VERSION", Some(scripts.version.to_string())),
            ("OS_NAME", Some(guest.os.base().to_string())),
            ("OS_VARIANT", Some(variant.unwrap_or_default().to_owned())),
            ("DEBUG_LEVEL", Some("0".to_owned())),
        ],
    );
    let variable = |name: &str| format!("OSP_{}", name.to_ascii_uppercase().replace('-', "_"));
    env.extend(guest.os_params.iter().map(|(name, value)| (variable(name), value.to_owned())));
    env
}

/// Returns all variables but `PATH`. `addresses` has an entry for each disk of the guest.
pub(super) fn environment(
    guest: &GuestSpec,
    addresses: &[DiskAddress],
    scripts: &Scripts,
    purpose: Purpose<'_>,
) -> Variables {
    let mut env = definition_environment(guest, scripts);
    let of_purpose = match purpose {
        Purpose::Create => ("", None),
        Purpose::Reinstall => ("INSTANCE_REINSTALL", Some("1".to_owned())),
        Purpose::Rename { old_name } => ("OLD_INSTANCE_NAME", Some(old_name.to_owned())),
    };
    env.extend(variables(
        "",
        [
            ("INSTANCE_NAME", Some(guest.name.to_string())),
            ("INSTANCE_UUID", Some(guest.uuid.to_string())),
            ("INSTANCE_OS", Some(guest.os.to_string())),
            of_purpose,
            ("HYPERVISOR", Some(guest.hypervisor.ganeti_name().to_owned())),
            ("DISK_COUNT", Some(guest.disks.len().to_string())),
            ("NIC_COUNT", Some(guest.nics.len().to_string())),
        ],
    ));
    for (index, (disk, address)) in guest.disks.iter().zip(addresses).enumerate() {
        env.extend(disk_variables(guest, index, disk, address));
    }
    for (index, nic) in guest.nics.iter().enumerate() {
        env.extend(nic_variables(guest, index, nic));
    }
    // Unlike in hooks, Ganeti leaves these names in lower case.
    env.extend(variables("INSTANCE_BE_", guest.be.entries().map(|(def, value)| (def.name, Some(value)))));
    env.extend(variables("INSTANCE_HV_", guest.hv.entries().map(|(def, value)| (def.name, Some(value)))));
    env
}

fn disk_variables(guest: &GuestSpec, index: usize, disk: &DiskSpec, address: &DiskAddress) -> Variables {
    let backend = match address {
        DiskAddress::File(_) => "file:loop",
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
    variables(&format!("NIC_{index}_"), values)
}

#[cfg(test)]
mod tests {
    use muster_core::{
        hypervisor::HypervisorKind,
        params::{BeParams, DiskType, HvParams, NicType, Overrides},
    };

    use super::*;
    use crate::{os::definition::Declared, samples};

    /// Returns the variables whose names start with one of the prefixes, as `NAME=VALUE` separated by spaces.
    fn shown(guest: &GuestSpec, variants: &[&str], purpose: Purpose<'_>, prefixes: &[&str]) -> String {
        let variants = variants.iter().map(ToString::to_string).collect();
        let scripts = Scripts {
            folder: "/os".into(),
            version: 20,
            declared: Declared { variants, ..Declared::default() },
        };
        let addresses = ["/srv/a.raw", "/srv/b.raw"].map(|path| DiskAddress::File(path.into()));
        let mut env = environment(guest, &addresses, &scripts, purpose);
        env.retain(|(name, _)| prefixes.iter().any(|prefix| name.starts_with(prefix)));
        env.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn the_variant_defaults_to_the_first() {
        let check = |os, variants| {
            shown(&samples::guest(os), variants, Purpose::Create, &["OS_N", "OS_V", "INSTANCE_OS"])
        };
        assert_eq!(check("debian", &[]), "OS_NAME=debian OS_VARIANT= INSTANCE_OS=debian");
        assert_eq!(check("debian", &["b", "a"]), "OS_NAME=debian OS_VARIANT=b INSTANCE_OS=debian");
        assert_eq!(check("debian+c", &["b", "a"]), "OS_NAME=debian OS_VARIANT=c INSTANCE_OS=debian+c");
    }

    #[test]
    fn every_disk_and_nic_has_variables() {
        let mut guest = samples::guest("debian");
        (guest.hv.disk_type, guest.hv.nic_type) = (DiskType::Ide, NicType::E1000);
        guest.disks.push(samples::disk(3, Some("data")));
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
            check(&["DISK_COUNT", "NIC_COUNT", "DISK_0_PATH", "DISK_0_NAME"]),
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
            "OSP_ROOT_FS=xfs INSTANCE_BE_vcpus=2 INSTANCE_HV_serial_console=True"
        );
        let count = check(&["INSTANCE_BE_", "INSTANCE_HV_"]).matches("INSTANCE_").count();
        assert_eq!(count, BeParams::TABLE.len() + HvParams::TABLE.len());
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
