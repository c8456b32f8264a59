//! The options of the machine as a whole: its type, CPU, memory, clock and sockets.

use muster_core::{
    params::{HvParams, RebootBehavior},
    spec::{GuestSpec, Machine},
};

use super::{Line, Resources, Sockets, text};

pub(super) fn add(line: &mut Line, guest: &GuestSpec, machine: &Machine, resources: &Resources<'_>) {
    // No `..`: a new row of the table must be used here, or listed with the place that uses it.
    let HvParams {
        cpu_sockets,
        cpu_cores,
        cpu_threads,
        serial_console,
        use_localtime,
        reboot_behavior,
        // Resolved into `machine`.
        accel: _,
        kvm_flag: _,
        machine_version: _,
        cpu_type: _,
        // pci.rs
        kvm_pci_reservations: _,
        // boot.rs
        kernel_path: _,
        initrd_path: _,
        root_path: _,
        kernel_args: _,
        boot_order: _,
        serial_speed: _,
        // disks.rs
        disk_type: _,
        scsi_controller_type: _,
        disk_cache: _,
        disk_aio: _,
        disk_discard: _,
        // nics.rs
        nic_type: _,
        vhost_net: _,
        virtio_net_queues: _,
        // The master sends their current values with each migration.
        migration_bandwidth: _,
        migration_downtime: _,
        .. // PLACEHOLDER
    } = &guest.hv;
    let name = escaped(guest.name.as_str());
    line.option("-name", format!("guest={name},debug-threads=on"));
    line.option("-uuid", guest.uuid.to_string());
    // Lets a guest read its name (`product_serial`), since several may boot the same system.
    line.option("-smbios", format!("type=1,manufacturer=Muster,serial={name}"));
    line.option("-machine", format!("{},accel={}", escaped(&machine.machine_type), machine.accel.as_str()));
    line.option("-cpu", &machine.cpu);
    line.option("-m", format!("size={}M", guest.be.memory_mib()));
    line.option("-smp", topology([guest.be.vcpus.0, cpu_sockets.0, cpu_cores.0, cpu_threads.0]));
    line.flag("-nodefaults");
    line.flag("-no-user-config");
    line.option("-display", "none");
    line.option("-rtc", if *use_localtime { "base=localtime" } else { "base=utc" });
    line.option("-msg", "timestamp=on");
    // QEMU stays after a shutdown until the daemon has seen it, so a shutdown is never mistaken for a crash.
    line.option("-action", format!("shutdown=pause,reboot={}", reboot_action(*reboot_behavior)));
    line.option("-pidfile", text(&resources.files.pid));
    monitors(line, resources.sockets);
    if *serial_console {
        console(line, resources);
    }
}

/// Returns QEMU's action for a reboot from within the guest.
pub(in super::super) fn reboot_action(behavior: RebootBehavior) -> &'static str {
    match behavior {
        RebootBehavior::Reboot => "reset",
        RebootBehavior::Exit => "shutdown",
    }
}

/// Formats the value of `-smp`. QEMU derives the counts that are 0.
fn topology(counts: [u32; 4]) -> String {
    let given =
        ["cpus", "sockets", "cores", "threads"].into_iter().zip(counts).filter(|(_, count)| *count > 0);
    given.map(|(name, count)| format!("{name}={count}")).collect::<Vec<_>>().join(",")
}

fn monitors(line: &mut Line, sockets: Sockets) {
    for (id, fd) in [("control", sockets.control), ("operator", sockets.operator)] {
        line.option("-chardev", format!("socket,id={id},fd={fd},server=on,wait=off"));
        line.option("-mon", format!("chardev={id},mode=control"));
    }
}

fn console(line: &mut Line, resources: &Resources<'_>) {
    let (fd, log) = (resources.sockets.console, escaped(&text(&resources.files.console_log)));
    line.option(
        "-chardev",
        format!("socket,id=console,fd={fd},server=on,wait=off,logfile={log},logappend=on"),
    );
    line.option("-serial", "chardev:console");
}

/// Escapes a value in a list of `name=value`: QEMU reads a doubled comma as one.
fn escaped(text: &str) -> String {
    text.replace(',', ",,")
}
