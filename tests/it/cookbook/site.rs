//! A cluster with example policies on its master.

use std::{
    fs,
    hash::{DefaultHasher, Hash, Hasher},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{
    backups::{disk_files, disks, list},
    firewall::quoted,
    harness::cluster::{Cluster, Output, run, wait_for},
    tidy::files::top,
};

pub(super) const VERSIONS: [&str; 2] = ["1", "2"];

/// A machine with one disk, `disk.raw`.
const OVF: &str = r#"<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1">
  <References><File id="f" href="disk.raw"/></References>
  <DiskSection><Disk diskId="d" fileRef="f" capacity="1048576"/></DiskSection>
  <VirtualSystem id="m"><VirtualHardwareSection>
    <Item><ResourceType>17</ResourceType><HostResource>ovf:/disk/d</HostResource></Item>
  </VirtualHardwareSection></VirtualSystem>
</Envelope>"#;

pub(super) fn examples() -> PathBuf {
    top().join("deploy/examples/hooks")
}

pub(super) fn install(script: &str, hooks: &Path) {
    let mut command = Command::new(examples().join("install.sh"));
    command.args(["-s", script]).arg(hooks);
    run(command).exits(0);
}

/// In its command lines, `$DIR` stands for the cluster's directory.
pub(super) struct Site {
    pub(super) cluster: Cluster,
}

impl Site {
    pub(super) fn new(nodes: u32, version: &str) -> Self {
        let site = Site { cluster: Cluster::up(nodes) };
        site.ok(&format!("cluster modify --hooks-version {version}"));
        site.write("machine.ovf", OVF);
        site.write("disk.raw", &"x".repeat(1 << 20));
        site.write("secret", &"x".repeat(32));
        let mut iso = vec![0; 1 << 16];
        iso[0x8000..0x8006].copy_from_slice(b"\x01CD001");
        (iso[0x8050], iso[0x8081]) = (32, 8);
        fs::write(site.cluster.dir().join("setup.iso"), iso).unwrap();
        site
    }

    pub(super) fn install(&self, script: &str) {
        install(script, &self.cluster.node_dir(1).join("hooks"));
    }

    fn expand(&self, text: &str) -> String {
        text.replace("$DIR", self.cluster.dir().to_str().unwrap())
    }

    pub(super) fn write(&self, path: &str, text: &str) {
        fs::write(self.cluster.dir().join(path), self.expand(text)).unwrap();
    }

    pub(super) fn read(&self, path: &str) -> String {
        fs::read_to_string(self.cluster.dir().join(path)).unwrap()
    }

    pub(super) fn exists(&self, path: &str) -> bool {
        self.cluster.dir().join(path).exists()
    }

    #[track_caller]
    pub(super) fn gnt(&self, line: &str) -> Output {
        quoted(&self.cluster, &self.expand(line))
    }

    #[track_caller]
    pub(super) fn ok(&self, line: &str) -> Output {
        self.gnt(line).exits(0)
    }

    #[track_caller]
    pub(super) fn with_token(&self, token: &str, line: &str) -> Output {
        let mut command = self.cluster.gnt_command(&shlex::split(&self.expand(line)).unwrap());
        command.env("MUSTER_TOKEN", token.trim());
        run(command)
    }

    #[track_caller]
    pub(super) fn ok_with_token(&self, token: &str, line: &str) {
        self.with_token(token, line).exits(0);
    }

    /// Adds an operator with these flags of `user add`, and returns a token.
    #[track_caller]
    pub(super) fn operator(&self, name: &str, flags: &str) -> String {
        self.ok(&format!("user add {name} --no-password {flags}"));
        self.ok(&format!("grant add --user {name} --role operator"));
        self.ok(&format!("token add {name} ci")).stdout
    }

    /// Submits a job with a token, and returns its ID.
    #[track_caller]
    pub(super) fn submit(&self, token: &str, line: &str) -> u64 {
        let output = self.with_token(token, &format!("{line} --submit")).exits(0);
        output.stdout.split_whitespace().last().unwrap().parse().unwrap()
    }

    #[track_caller]
    pub(super) fn list(&self, command: &str, fields: &str) -> String {
        list(&self.cluster, command, fields)
    }

    /// Adds a stopped instance on node2, whose disks begin with its name.
    #[track_caller]
    pub(super) fn add(&self, name: &str, flags: &str) {
        self.ok(&format!("instance add -t file -n node2 -s 1M -o none --no-start {flags} {name}"));
        for file in disk_files(&self.cluster, name) {
            fs::File::options().write(true).open(file).unwrap().write_all_at(name.as_bytes(), 0).unwrap();
        }
    }

    /// Adds the remote `vault`, and waits until the master has saved the configuration there.
    #[track_caller]
    pub(super) fn add_vault(&self) {
        self.ok("backup remote add --new-key $DIR/vault.key vault $DIR/vault");
        wait_for("the first upload", || self.list("backup status", "task,status").contains("save-config:ok"));
    }

    /// Describes all that a denied command could have changed, including the contents of disks.
    pub(super) fn state(&self) -> Vec<String> {
        let mut contents = DefaultHasher::new();
        for instance in self.cluster.instances() {
            disks(&self.cluster, &instance.name).hash(&mut contents);
        }
        vec![
            self.list("instance list", "name,serial_no,project,tags,pnode,snodes,admin_state,be/maxmem"),
            self.list("backup list", "uuid"),
            self.list("backup remote list", "name,location"),
            self.list("cluster notify list", "name,to,severity"),
            self.list("cluster silence list", "id"),
            contents.finish().to_string(),
        ]
    }

    /// Fails the test unless a command fails with this reason, and changes nothing.
    #[track_caller]
    pub(super) fn denies(&self, line: &str, reason: &str) {
        let before = self.state();
        self.gnt(line).exits(1).says(&[reason]);
        assert_eq!(self.state(), before, "{line}");
    }

    /// Restores the configuration that `cluster backup $DIR/saved` has saved, and waits until all nodes answer.
    pub(super) fn restore_configuration(&self) {
        self.cluster.devcluster(&["kill", "master"]).exits(0);
        self.cluster.program("masterd", 1, &["--restore", &self.expand("$DIR/saved")]).exits(0);
        self.cluster.accept_loss(1);
        self.cluster.devcluster(&["start", "master"]).exits(0);
        wait_for("all nodes answer", || !self.gnt("cluster reconcile").stdout.contains("waiting"));
    }

    /// Makes a simulated guest on node2 crash.
    pub(super) fn crash(&self, name: &str) {
        let path = format!("node2/state/node/guests/{}.json", self.cluster.instance(name).uuid);
        let mut guest: serde_json::Value = serde_json::from_str(&self.read(&path)).unwrap();
        guest["state"] = "crashed".into();
        self.write("crashed.json", &guest.to_string());
        fs::rename(self.cluster.dir().join("crashed.json"), self.cluster.dir().join(path)).unwrap();
    }

    /// Waits until a job is deferred after the given time of its retry, and returns the time of the next one.
    #[track_caller]
    pub(super) fn deferred(&self, id: u64, after_ms: u64) -> u64 {
        let mut retry_ms = 0;
        wait_for("the deferral", || {
            let job = self.cluster.job(id);
            retry_ms = job.deferral.map_or(0, |deferral| deferral.retry_ms);
            job.phase == "deferred" && retry_ms > after_ms
        });
        retry_ms
    }
}
