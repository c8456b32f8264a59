//! Finds the devices in Ganeti's `kvm_extra` for which Muster has parameters.

use crate::params::PciDevices;

/// Returns the name under which a node must map a passed device, unless it has options that Muster cannot give it.
fn passed_name(device: &str) -> Option<String> {
    let options = device.strip_prefix("vfio-pci,")?.split(',').map(|option| option.split_once('='));
    let mut options = options.collect::<Option<Vec<_>>>()?;
    options.retain(|(name, _)| !["id", "bus", "addr"].contains(name));
    let [("host", address)] = options[..] else { return None };
    let address = address.trim_start_matches("0000:").to_ascii_lowercase();
    Some(format!("pci-{}", address.replace([':', '.'], "-"))).filter(|name| PciDevices::is_name(name))
}

/// Splits the arguments into the names of passed devices, and the rest.
pub(super) fn take_passed(extra: &str) -> (Vec<String>, String) {
    let (mut names, mut rest) = (Vec::new(), Vec::new());
    for word in extra.split_whitespace() {
        match passed_name(word).filter(|_| rest.last() == Some(&"-device")) {
            Some(name) => names.extend(rest.pop().map(|_| name)),
            None => rest.push(word),
        }
    }
    (names, rest.join(" "))
}

/// Says why the remaining arguments are not imported, without quoting them: they may hold secrets.
pub(super) fn obstacle(extra: &str) -> &'static str {
    match extra.split_whitespace().any(|word| word == "-tpmdev") {
        true => {
            "kvm_extra has a TPM, whose state is outside Ganeti: see \"Bringing a TPM along\" in docs/guests/tpm.md"
        }
        false => {
            "kvm_extra has other QEMU arguments than -device virtio-rng-pci and -device vfio-pci,host=ADDRESS"
        }
    }
}
