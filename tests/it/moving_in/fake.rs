//! A cluster beside a stand-in for Ganeti, which has one instance of the sample configuration and runs a real QEMU for it.

use std::{fs, os::unix::fs::symlink, path::Path};

use muster_core::ganeti::sample;
use serde_json::{Value, json};

use crate::{
    harness::{
        cluster::Cluster,
        guests::{monitor, qmp},
        python::tests_dir,
    },
    storage_lab::sh,
};

pub(super) struct Site {
    pub(super) cluster: Cluster,
    /// The root directory of Ganeti's files.
    pub(super) root: String,
}

fn only(objects: &mut Value, key: &str, value: &str) -> Value {
    let objects = objects.as_object_mut().unwrap();
    objects.retain(|_, it| it[key] == value);
    objects.values().next().unwrap().clone()
}

impl Site {
    pub(super) fn new(nodes: u32) -> Self {
        let cluster = Cluster::with(&["--nodes", &nodes.to_string(), "--hypervisor", "qemu"]);
        let root = cluster.dir().join("g").display().to_string();
        sh(&format!(
            "umask 022; mkdir {root}; cd {root}; mkdir -p var/lib/ganeti usr/share/ganeti/default; echo node1 >var/lib/ganeti/ssconf_master_node; chmod o+x .."
        ));
        symlink(
            tests_dir().join("guest/fake_gnt_instance.sh"),
            format!("{root}/usr/share/ganeti/default/gnt-instance"),
        )
        .unwrap();
        for node in ["node1", "node2"] {
            sh(&format!("echo 'host_root = \"{root}\"' >>{root}/../{node}/noded.toml"));
            ["kill", "start"].iter().for_each(|verb| drop(cluster.devcluster(&[verb, node]).exits(0)));
        }
        cluster.ok("cluster modify --accel tcg --hooks-version 2");
        Site { cluster, root }
    }

    /// Gives Ganeti the instance of a template, without NICs, and starts it with `drive` as its disk.
    pub(super) fn start(&self, template: &str, drive: &str, params: &Value) {
        let (root, name) = (&self.root, format!("{template}1"));
        let mut config: Value =
            serde_json::from_str(&sample::config(root).to_string().replace("xenvg", "muster")).unwrap();
        let (instance, mut disk) =
            (only(&mut config["instances"], "name", &name), only(&mut config["disks"], "dev_type", template));
        let (uuid, run) = (instance["uuid"].as_str().unwrap(), format!("{root}/run/ganeti/kvm-hypervisor"));
        config["instances"][uuid]["nics"] = json!([]);
        config["cluster"]["diskparams"][template] = params.clone();
        disk["hvinfo"] = json!({ "addr": "0xc" });
        let line = format!(
            "qemu-system-x86_64 -name {name} -m 32 -smp 2 -pidfile {root}/pid -device virtio-balloon -daemonize -machine pc \
             -serial null -usb -display none -uuid {uuid} -net none -qmp unix:{run}/ctrl/{name}.qmp,server=on,wait=off \
             -device virtio-blk-pci,addr=0xc,drive=disk-0 -drive file={drive},format=raw,if=none,id=disk-0"
        );
        let runtime = json!([
            Vec::from_iter(line.split(' ')),
            [],
            config["cluster"]["hvparams"]["kvm"],
            [[disk, null, null]]
        ]);
        sh(&format!(
            "mkdir -p {run}/pid {run}/conf {run}/ctrl; ln -s {root}/pid {run}/pid/{name}; echo {line} >{root}/guest"
        ));
        fs::write(format!("{run}/conf/{name}.runtime"), runtime.to_string()).unwrap();
        fs::write(format!("{root}/var/lib/ganeti/config.data"), config.to_string()).unwrap();
        sh(&format!("{root}/usr/share/ganeti/default/gnt-instance startup {name}; rm {root}/calls"));
    }

    /// Makes one of Ganeti's verbs also run a script.
    pub(super) fn on(&self, verb: &str, script: &str) {
        fs::write(format!("{}/{verb}", self.root), script).unwrap();
    }

    /// Returns and forgets the commands that Ganeti has got.
    pub(super) fn calls(&self) -> String {
        sh(&format!("cd {}; touch calls; paste -sd, calls; rm calls", self.root))
    }

    /// Imports the instance, which must then run only in Muster.
    #[track_caller]
    pub(super) fn import(&self, arguments: &str) {
        self.cluster.ok(&format!("import ganeti instance {arguments}"));
        crate::harness::guests::has_status(&self.cluster, arguments.rsplit(' ').next().unwrap(), "running");
        assert!(self.calls().ends_with("modify --offline") && !Path::new(&self.root).join("pid").exists());
    }

    /// Runs a `qemu-io` command through the disk of Muster's guest, and returns the disk's size.
    pub(super) fn write(&self, name: &str, request: &str) -> u64 {
        let monitor = monitor(&self.cluster, 2, name);
        let disks = qmp(&monitor, "query-block", json!({})).unwrap();
        let disk = disks.as_array().unwrap().iter().find(|it| it["inserted"].is_object()).unwrap();
        let line = format!("qemu-io -d {} \"write {request}\"", disk["qdev"].as_str().unwrap());
        assert_eq!(qmp(&monitor, "human-monitor-command", json!({ "command-line": line })).unwrap(), "");
        disk["inserted"]["image"]["virtual-size"].as_u64().unwrap()
    }

    pub(super) fn give_back(&self, name: &str) {
        self.cluster.ok(&format!("import ganeti give-back --shutdown-timeout 0 {name}"));
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        sh(&format!("kill $(cat {}/pid) || true", self.root));
    }
}
