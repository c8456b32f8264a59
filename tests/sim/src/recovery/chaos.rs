//! Random faults, and the operations of users that run into them.

use muster_core::ops::{InstanceMigrate, InstanceShutdown, InstanceStart};

use super::{
    host::{Link, Power},
    world::{Checked, Fence, HOSTS, MIRRORED, SHARED, World},
};

impl World {
    pub(super) fn migrate_instance(&mut self, name: &str) -> u64 {
        let instance = self.instance(name).name.clone();
        self.submit(InstanceMigrate {
            instance,
            node: None,
            ignore_cpu_mismatch: false,
            allow_failover: false,
            placement: Default::default(),
            copy_disks: false,
            pool: None,
        })
    }

    pub(super) fn shut_down(&mut self, name: &str) {
        let instance = self.instance(name).name.clone();
        self.submit(InstanceShutdown { instance, timeout_s: None, fenced: false, force: false });
    }

    pub(super) fn crash(&mut self, name: &str) {
        let (host, instance) = (self.primary(name), self.instance(name).uuid);
        self.hosts[host].end_guest(instance, Link::Broken);
    }
}

pub(super) fn random_faults(w: &mut World) -> Checked {
    for _ in 0..25 {
        let instance = *w.random.pick(&[MIRRORED, MIRRORED, SHARED]);
        let host = if w.random.permille(500) { w.primary(instance) } else { w.random.index(HOSTS) };
        let kind = w.random.below(22);
        w.note(format!("fault {kind} on host {host} or {instance}"));
        let faults = &mut w.hosts[host].faults;
        match kind {
            0 => faults.no_daemon ^= true,
            1 => faults.no_master_daemon ^= true,
            2 => faults.no_control ^= true,
            3 => faults.no_data ^= true,
            4 => faults.no_share ^= true,
            5 => faults.full_disk ^= true,
            6 if faults.power == Power::On => faults.power = Power::Hung,
            7 => w.hosts[host].power_off(),
            8 | 9 => w.isolate(host),
            10 => w.crash(instance),
            11 => w.replay(),
            12 => w.fence = *w.random.pick(&[Fence::Works, Fence::Fails, Fence::Hangs]),
            13 | 14 if w.is_elected => {
                w.migrate_instance(instance);
            }
            15 if w.is_elected => {
                w.shut_down(instance);
                w.submit(InstanceStart::new(w.instance(instance).name.clone()));
            }
            16 | 17 => w.heal(host),
            _ => (0..HOSTS).for_each(|host| w.heal(host)),
        }
        let seconds = *w.random.pick(&[1, 4, 25]);
        w.wait_up_to(seconds)?;
    }
    Ok(())
}
