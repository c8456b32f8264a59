//! The fields that Ganeti 3.0 has for each kind of object. Those for which Muster has no value have no data.

use crate::answer::Refusal;

/// Returns the fields of a kind of object.
pub(super) fn of(what: &str) -> Result<Vec<String>, Refusal> {
    let names = match what {
        "instance" => instance_names(),
        "node" => owned(NODE),
        "group" => owned(GROUP),
        "network" => owned(NETWORK),
        "job" => owned(JOB),
        "export" => owned("export node"),
        "lock" => owned("name mode owner pending"),
        "filter" => owned("uuid watermark priority predicates action reason_trail"),
        _ => return Err(Refusal::not_found()),
    };
    Ok(names)
}

const NODE: &str = "bootid cnodes cnos csockets ctime ctotal custom_ndparams dfree disk_state drained dtotal group group.uuid hv_state \
    master master_candidate master_capable mfree mnode mtime mtotal name ndp/cpu_speed ndp/exclusive_storage ndp/oob_program ndp/ovs \
    ndp/ovs_link ndp/ovs_name ndp/spindle_count ndp/ssh_port ndparams offline pinst_cnt pinst_list pip powered role serial_no \
    sinst_cnt sinst_list sip spfree sptotal tags uuid vm_capable";
const GROUP: &str = "alloc_policy ctime custom_diskparams custom_ipolicy custom_ndparams diskparams ipolicy mtime name ndp/cpu_speed \
    ndp/exclusive_storage ndp/oob_program ndp/ovs ndp/ovs_link ndp/ovs_name ndp/spindle_count ndp/ssh_port ndparams node_cnt node_list \
    pinst_cnt pinst_list serial_no tags uuid";
const NETWORK: &str = "ctime external_reservations free_count gateway gateway6 group_cnt group_list inst_cnt inst_list mac_prefix map \
    mtime name network network6 reserved_count serial_no tags uuid";
const JOB: &str = "archived end_ts id opend opexec oplog oppriority opresult ops opstart opstatus priority received_ts start_ts status \
    summary";
const INSTANCE: &str = "admin_state admin_state_source admin_up beparams bridge console ctime custom_beparams custom_hvparams \
    custom_nicparams custom_osparams disk.count disk.names disk.sizes disk.spindles disk.uuids disk_template disk_usage disks_active \
    forthcoming hvparams hypervisor ip mac mtime name network_port nic.bridges nic.count nic.ips nic.links nic.macs nic.modes nic.names \
    nic.networks nic.networks.names nic.uuids nic.vlans nic_link nic_mode nic_network oper_ram oper_state oper_vcpus os osparams pnode \
    pnode.group pnode.group.uuid sda_size sdb_size serial_no snodes snodes.group snodes.group.uuid status tags uuid vcpus";
const BACKEND: &str = "always_failover auto_balance maxmem memory minmem spindle_use vcpus";
const HYPERVISOR: &str = "acpi blockdev_prefix boot_order bootloader_args bootloader_path cdrom2_image_path cdrom_disk_type \
    cdrom_image_path cpu_cap cpu_cores cpu_mask cpu_sockets cpu_threads cpu_type cpu_weight cpuid device_model devices disk_aio disk_cache \
    disk_discard disk_type drop_capabilities extra_cgroups extra_config floppy_image_path init_script initrd_path kernel_args kernel_path \
    keymap kvm_extra kvm_flag kvm_path kvm_pci_reservations machine_version mem_path migration_caps migration_downtime nic_type num_ttys \
    pae pci_pass reboot_behavior root_path scsi_controller_type security_domain security_model serial_console serial_speed soundhw \
    spice_bind spice_image_compression spice_ip_version spice_jpeg_wan_compression spice_password_file spice_playback_compression \
    spice_streaming_video spice_tls_ciphers spice_use_tls spice_use_vdagent spice_zlib_glz_wan_compression startup_timeout usb_devices \
    usb_mouse use_bootloader use_chroot use_guest_agent use_localtime user_shutdown vga vhost_net vif_script vif_type viridian \
    virtio_net_queues vnc_bind_address vnc_password_file vnc_tls vnc_x509_path vnc_x509_verify vnet_hdr";
/// The properties of each disk and NIC, and how many of those have fields.
const OF_DISKS: (&str, u32) = ("name size spindles uuid", 16);
const OF_NICS: (&str, u32) = ("bridge ip link mac mode name network network.name uuid vlan", 8);

fn owned(names: &str) -> Vec<String> {
    names.split_whitespace().map(str::to_owned).collect()
}

fn instance_names() -> Vec<String> {
    let mut names = owned(INSTANCE);
    names.extend(owned(BACKEND).iter().map(|name| format!("be/{name}")));
    names.extend(owned(HYPERVISOR).iter().map(|name| format!("hv/{name}")));
    for (part, (of, count)) in [("disk", OF_DISKS), ("nic", OF_NICS)] {
        for name in owned(of) {
            names.extend((0..count).map(|number| format!("{part}.{name}/{number}")));
        }
    }
    names
}
