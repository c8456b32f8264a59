//! Tests of guest specifications.

use super::*;
use crate::{
    devices::PORTS_MAX,
    model::{Cluster, Instance, OsDefaults},
    networks::LinkMode,
    ops::examples::{self, overrides},
};

/// Returns web1 with this many disks and NICs, each behind a root port.
fn instance(disks: u8, nics: u8) -> Instance {
    let mut web = examples::cluster().instances[&examples::instance_name("web1")].clone();
    let (disk, nic) = (web.disks[0].clone(), web.nics[0].clone());
    let id = |port: u8| Uuid::from_u128(port.into());
    web.disks = (0..disks)
        .map(|port| crate::model::Disk { id: id(port), slot: Slot::Port(port), ..disk.clone() })
        .collect();
    let nic = |port| crate::model::Nic { id: id(port), slot: Slot::Port(port), ..nic.clone() };
    web.nics = (disks..disks + nics).map(nic).collect();
    web
}

fn spec(instance: &Instance) -> GuestSpec {
    GuestSpec::of(&examples::cluster(), instance)
}

fn spec_in(cluster: &Cluster, name: &str) -> GuestSpec {
    GuestSpec::of(cluster, &cluster.instances[&examples::instance_name(name)])
}

#[test]
fn released_instances_keep_their_addresses_and_new_ones_have_spare_ports() {
    let layout = |spec: GuestSpec| (spec.ports, spec.rng_slot());
    assert_eq!(layout(spec_in(&examples::cluster(), "web1")), (4, 8));
    assert_eq!(layout(spec_in(&examples::cluster(), "null1")), (4, 6));
    assert_eq!(layout(spec(&instance(3, 2))), (5 + SPARE_PORTS, BUS_SLOT_FIRST));
    let mut last = instance(1, 1);
    last.nics[0].slot = Slot::Port(PORTS_MAX - 1);
    assert_eq!(spec(&last).ports, PORTS_MAX);
}

#[test]
fn later_layers_take_precedence() {
    let (mut cluster, mut web) = (examples::cluster(), instance(1, 1));
    cluster.defaults.hv = overrides("root_path=c,kernel_args=c,cpu_type=c,serial_speed=300,nic_type=e1000");
    for (name, hv) in [("debian", "kernel_args=o,cpu_type=o,serial_speed=600"), ("debian+sid", "cpu_type=v")]
    {
        let defaults = OsDefaults {
            hv: overrides(hv),
            params: overrides(&format!("suite={name}")),
            private: Default::default(),
        };
        cluster.defaults.os.insert(OsName::parse(name).unwrap(), defaults);
    }
    web.os = OsName::parse("debian+sid").unwrap();
    web.params.hv = overrides("serial_speed=1200,nic_type=rtl8139");
    let once = StartParams { hv: overrides("nic_type=paravirtual"), be: overrides("vcpus=3") };
    let GuestSpec { hv, be, os_params, .. } = GuestSpec::for_start(&cluster, &web, &once);
    assert_eq!([&hv.root_path.0, &hv.kernel_args.0, hv.cpu_type.as_str()], ["c", "o", "v"]);
    assert_eq!((hv.serial_speed.0, hv.nic_type.as_str()), (1200, "paravirtual"));
    assert_eq!((be.vcpus.0, be.memory_mib(), os_params.get("suite")), (3, 512, Some("debian+sid")));
}

#[test]
fn guests_that_qemu_could_not_start_are_refused() {
    let roots: [FilePath; 1] = ["/srv/boot".parse().unwrap()];
    for (disks, hv, nic, why) in [
        (1, "disk_aio=native", "", "disk_aio=native"),
        (1, "disk_aio=native,disk_cache=none", "", ""),
        (1, "machine_layout=ganeti", "", "unless machine_version is a pc type"),
        (1, "machine_layout=ganeti,machine_version=pc", "", ""),
        (1, "kernel_path=/srv/boot/vmlinuz", "", ""),
        (1, "kernel_path=/srv/boots/vmlinuz", "", "below an allowed directory (/srv/boot)"),
        (1, "initrd_path=/etc/shadow", "", "initrd_path=/etc/shadow"),
        (1, "cpu_cores=2", "", ""),
        (1, "cpu_cores=3", "", "multiply to vcpus=2"),
        (1, "cpu_sockets=1,cpu_cores=1,cpu_threads=1", "", "multiply to vcpus=2"),
        (6, "disk_type=ide", "", ""),
        (7, "disk_type=ide", "", "this one takes 6"),
        (5, "disk_type=ide,machine_version=pc", "", "this one takes 4"),
        (8, "disk_type=scsi-hd", "", "scsi_controller_type=lsi"),
        (16, "disk_type=scsi-hd,scsi_controller_type=virtio-scsi-pci", "", ""),
        (1, "machine_version=pc,kvm_pci_reservations=30", "", ""),
        (2, "machine_version=pc,kvm_pci_reservations=30", "", "kvm_pci_reservations=30"),
        (1, "", "mode=bridged", "NIC 0: invalid NIC parameter mode=bridged"),
        (1, "", "vlan=7", "NIC 0: invalid NIC parameter vlan=.7"),
        (1, "", "mode=routed", "ip=ADDRESS"),
    ] {
        let mut web = instance(disks, 1);
        (web.params.hv, web.nics[0].params, web.nics[0].ip) = (overrides(hv), overrides(nic), None);
        let error = spec(&web).check(roots.iter()).err().map(|why| why.0).unwrap_or_default();
        assert!(error.contains(why) && error.is_empty() == why.is_empty(), "{disks} {hv} {nic}: {error}");
    }
}

#[test]
fn only_guests_with_paths_carry_the_allowed_directories() {
    let mut cluster = examples::cluster();
    cluster.allowed.directories.insert("/srv/boot".parse().unwrap());
    assert_eq!(spec_in(&cluster, "web1").path_roots, []);
    cluster.defaults.hv = overrides("kernel_path=/srv/boot/vmlinuz");
    assert!(spec_in(&cluster, "web1").path_roots.iter().eq(&cluster.allowed.directories));
}

#[test]
fn only_changes_that_need_a_start_are_pending() {
    let pending = |change: &dyn Fn(&mut Instance)| {
        let mut web = instance(2, 2);
        let mut running = spec(&web);
        running.disks[1].slot = None;
        change(&mut web);
        let line = |it: PendingChange| format!("{} {}>{}", it.field, it.running, it.configured);
        running.pending(&spec(&web)).into_iter().map(line).collect::<Vec<_>>().join(", ")
    };
    let unplugged = "disk/1 absent>present";
    assert_eq!(pending(&|_| ()), unplugged);
    assert_eq!(pending(&|web| web.params.hv = overrides("migration_downtime=9")), unplugged);
    assert_eq!(pending(&|web| web.nics[0].ip = None), unplugged);
    assert_eq!(pending(&|web| web.disks.truncate(1)), "");
    let resized = pending(&|web| web.params.be = overrides("memory=1G,vcpus=2,spindle_use=3"));
    assert_eq!(resized, format!("be/maxmem 512>1024, {unplugged}"));
    let bridged = pending(&|web| web.nics[1].params = overrides("mode=bridged,link=br0"));
    assert_eq!(bridged, format!("{unplugged}, nic.mode/1 user>bridged, nic.link/1 >br0"));
    let replaced = pending(&|web| web.nics[1].id = Uuid::max());
    assert_eq!(replaced, format!("{unplugged}, nic/1 absent>present, nic/aa:00:00:00:00:01 present>absent"));
}

#[test]
fn a_migration_keeps_the_running_guest_and_takes_the_volumes_and_links_of_the_target() {
    let cluster = examples::networked();
    let mut running = spec_in(&cluster, "mail1");
    let (machine_type, cpu) = ("pc-q35-7.2".to_owned(), "qemu64".to_owned());
    running.machine = Some(Machine { accel: Accel::Tcg, machine_type, cpu, host_cpu: None });
    running.disks[1].slot = None;
    let mut moved = cluster.instances[&examples::instance_name("mail1")].clone();
    (moved.primary, moved.generation) = (examples::node_name("node3"), 1);
    moved.params.be = overrides("memory=4G");
    moved.disks.iter_mut().for_each(|disk| disk.volume = disk.mirrors[0].volume.clone());
    moved.disks.reverse();
    let mut target = GuestSpec::of(&cluster, &moved);
    target.continue_from(&running);
    let mut right = GuestSpec { generation: 1, ..running };
    right.disks[0].volume = moved.disks[1].volume.clone();
    right.disks[1].volume = moved.disks[0].volume.clone();
    right.nics[0].params = crate::params::resolve(&[&overrides("mode=bridged,link=br2")]);
    assert_eq!(target, right);
    assert_eq!(serde_json::from_str::<GuestSpec>(&serde_json::to_string(&target).unwrap()).unwrap(), target);
}

#[test]
fn nics_in_networks_keep_the_connection_that_earlier_releases_gave_them() {
    let (bus, port, bridge) = (Slot::Bus(7), Slot::Port(0), "mode=bridged,link=br0");
    for (default, mode, slot, right) in [
        (bridge, LinkMode::Bridged, bus, Some("bridge:br1")),
        (bridge, LinkMode::Routed, bus, Some("bridge:br0")),
        (bridge, LinkMode::Routed, port, Some("routed")),
        ("mode=user", LinkMode::Bridged, bus, Some("user")),
        ("mode=none", LinkMode::Bridged, bus, None),
    ] {
        let mut cluster =
            examples::with_instance(examples::networked(), "web1", |web| web.nics[0].slot = slot);
        cluster.defaults.nic = overrides(default);
        let connections = cluster.networks.values_mut().flat_map(|network| network.groups.values_mut());
        connections.for_each(|connection| connection.mode = mode);
        let connected = spec_in(&cluster, "web1").nics.first().map(|nic| nic.params.short_form());
        assert_eq!(connected.as_deref(), right, "{default} {mode:?} {slot}");
    }
}

#[test]
fn what_an_earlier_release_did_not_record_is_neither_pending_nor_lost_in_a_migration() {
    let mut configured = spec_in(&examples::cluster(), "web1");
    configured.os = OsName::parse("debian").unwrap();
    configured.hv.accel = Accel::Tcg;
    configured.nics[0].params.mode = crate::params::NicMode::Bridged;
    configured.nics[0].ip = Some([192, 0, 2, 1].into());
    let mut running = configured.clone();
    (running.os, running.hv.accel, running.nics[0].ip) = (OsName::parse("none").unwrap(), Accel::Auto, None);
    let (machine_type, cpu) = ("pc-q35-7.2".to_owned(), "qemu64".to_owned());
    running.machine = Some(Machine { accel: Accel::Tcg, machine_type, cpu, host_cpu: None });
    assert_eq!(running.pending(&configured), []);
    configured.hv.accel = Accel::Kvm;
    assert_eq!(running.pending(&configured)[0].field, "hv/accel");
    configured.continue_from(&running);
    assert_eq!(configured.os.as_str(), "debian");
}
