//! The last lines of `gnt-instance add`: the new instance's address, and how to log in.

use muster_client::suggestions::ssh_arguments;
use muster_core::params::{NicMode, NicParams};
use muster_proto::{
    convert::params::resolved,
    v1::{ClusterInfo, InstanceInfo, NicInfo},
};

/// Returns the address of a NIC in words, and the arguments of `ssh` if they are known.
fn reach(
    instance: &InstanceInfo,
    index: usize,
    nic: &NicInfo,
    cluster: &ClusterInfo,
) -> Option<(String, Option<String>)> {
    let (params, name, node) = (resolved::<NicParams>(&nic.params), &instance.name, &instance.primary);
    let ssh = ssh_arguments(instance, nic, "USER");
    Some(match (params.mode, params.ssh_port, &nic.ip) {
        (NicMode::None, ..) => return None,
        (NicMode::User, Some(port), _) => (
            format!("behind NAT; port {} of 127.0.0.1 on {node} leads to its SSH server", port.0),
            ssh.map(|ssh| format!("{ssh}, on {node}")),
        ),
        (NicMode::User, None, _) if params.restrict && cluster.caller_confined => (
            format!(
                "none, it is isolated; to connect it: gnt-instance modify --net {index}:network=NETWORK,ip=pool {name}"
            ),
            None,
        ),
        (NicMode::User, None, _) => (
            format!(
                "behind NAT; to reach it with SSH: gnt-instance modify --net {index}:ssh_port=2222 {name}"
            ),
            None,
        ),
        (NicMode::Bridged | NicMode::Routed, _, Some(ip)) if ssh.is_some() => (ip.clone(), ssh),
        (NicMode::Bridged | NicMode::Routed, ..) if instance.cloud_init.is_none() => {
            (format!("as the guest configures it; the MAC address is {}", nic.mac), None)
        }
        (NicMode::Bridged | NicMode::Routed, ..) => (
            format!("from your DHCP server, for the MAC address {}", nic.mac),
            Some("USER@ADDRESS".to_owned()),
        ),
    })
}

/// Describes a new instance.
pub(crate) fn lines(instance: &InstanceInfo, cluster: &ClusterInfo) -> Vec<String> {
    let (name, node) = (&instance.name, &instance.primary);
    let mut lines = vec![match instance.admin_up {
        true => format!("{name} is running on {node}"),
        false => format!("{name} is on {node}; to start it: gnt-instance start {name}"),
    }];
    let nics = Vec::from_iter(
        instance.nics.iter().enumerate().filter_map(|(index, nic)| reach(instance, index, nic, cluster)),
    );
    lines.extend(nics.iter().map(|(address, _)| format!("  address: {address}")));
    if let Some(seed) = &instance.cloud_init {
        let has_login = !cluster.ssh_keys.is_empty() || !seed.ssh_keys.is_empty() || seed.user_data_bytes > 0;
        let ssh = nics.iter().find_map(|(_, ssh)| ssh.as_ref());
        lines.extend(match has_login {
            true => ssh.map(|ssh| format!("  log in:  ssh {ssh} (USER is the image's user, such as debian or ubuntu)")),
            false => Some(format!(
                "  log in:  add a key first: gnt-instance modify --ssh-key FILE {name}; gnt-instance reboot -t full {name}"
            )),
        });
    }
    lines.push(format!("  console: gnt-instance console {name}"));
    let machine = instance.running.as_ref().and_then(|guest| guest.machine.as_ref());
    if instance.hypervisor == "qemu" && machine.is_some_and(|it| it.accel == "tcg") {
        lines.push(format!("  note:    {}", super::instance_info::without_kvm(node)));
    }
    lines
}
