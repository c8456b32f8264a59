//! The remote `vault` of a test cluster, and a shell with the admin's own access to it.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use crate::{
    backups::{disk_files, disks, list},
    harness::{
        cluster::{Cluster, Output, devcluster_program, start, wait_until},
        tools::not_run,
    },
};

/// restic repeats a failed request for up to a minute, and the master a failed upload after growing pauses.
pub(crate) const LIMIT: Duration = Duration::from_secs(400);

pub(crate) const KEEP_ONE: &str = "--keep-last 1 --keep-daily 0 --keep-weekly 0 --keep-monthly 0";
/// Shell functions for the manual's commands on the master: the daemons of a test cluster are no services.
pub(super) const ON_MASTER: &str = r#"systemctl() { muster-devcluster ${1/stop/kill} master; }
    muster-masterd() { command muster-masterd --config $MUSTER_DIR/node1/masterd.toml "$@"; }"#;

pub(crate) fn restart_master(cluster: &Cluster) {
    for verb in ["kill", "start"] {
        cluster.devcluster(&[verb, "master"]).exits(0);
    }
    cluster.ok("node list --live");
}

pub(crate) fn has_fuse() -> bool {
    let opened = fs::File::options().read(true).write(true).open("/dev/fuse");
    opened.inspect_err(|_| not_run("uploads to a remote: these need /dev/fuse")).is_ok()
}

pub(super) fn script(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("storage").join(name)
}

pub(crate) struct Vault {
    /// Has `vault.key` and `s3.env`, and outlives clusters.
    pub(crate) safe: tempfile::TempDir,
    pub(super) location: String,
}

impl Vault {
    /// Describes a repository in the directory `repo`.
    pub(crate) fn new() -> Self {
        let safe = tempfile::tempdir().unwrap();
        Vault { location: safe.path().join("repo").display().to_string(), safe }
    }

    /// Runs shell lines with `gnt-*` for this cluster, and with the variables for restic.
    pub(crate) fn sh(&self, cluster: &Cluster, lines: &str) -> Output {
        let mut command = Command::new("bash");
        let (env, programs) = (cluster.dir().join("env"), devcluster_program().with_file_name(""));
        let prelude = format!(
            ". {}; PATH=$PATH:{}; set -a; [ ! -e s3.env ] || . ./s3.env; set +a",
            env.display(),
            programs.display()
        );
        command.args(["-eo", "pipefail", "-c", &format!("{prelude}\n{lines}")]).current_dir(&self.safe);
        command
            .env("RESTIC_REPOSITORY", &self.location)
            .env("RESTIC_PASSWORD_FILE", self.safe.path().join("vault.key"));
        command.env("RESTIC_CACHE_DIR", self.safe.path().join("cache"));
        start(command, "").finish_within(LIMIT)
    }

    /// Returns a block of commands from `site-is-gone.md`, for this repository and a test cluster's name.
    pub(super) fn block(&self, heading: &str, number: usize) -> String {
        let page = include_str!("../../../docs/runbooks/site-is-gone.md");
        self.block_of(page, heading, number).replace("fetch-config prod", "fetch-config dev")
    }

    /// Returns a block of commands from a page of the manual, for this repository.
    pub(crate) fn block_of(&self, page: &str, heading: &str, number: usize) -> String {
        let (_, below) = page.split_once(&format!("# {heading}\n")).expect(heading);
        let block = below.split("```\n").skip(1).step_by(2).nth(number).unwrap();
        block.replace("s3:https://s3.example.org/backups", &self.location)
    }

    /// Restores the configuration on a new master, as the manual says.
    pub(crate) fn restore_configuration(&self, cluster: &Cluster) {
        let lines = self.block("Restoring the master", 0).replace("--credentials-file s3.env", "");
        self.sh(cluster, &format!("{ON_MASTER}\n{lines}")).exits(0);
    }

    /// Creates it, and waits for the first upload of the configuration.
    pub(crate) fn add(self, cluster: &Cluster, flags: &str) -> Self {
        let add = format!("gnt-backup remote add --new-key vault.key {flags} vault $RESTIC_REPOSITORY");
        self.sh(cluster, &add).exits(0).says(&["outside the cluster"]);
        becomes(cluster, "save-config:ok");
        self
    }
}

/// Returns the manual's script for the owner of an append-only remote in this directory.
pub(super) fn owners_prune(directory: &str) -> String {
    let page = include_str!("../../../docs/backup/append-only-remotes.md");
    let script = page.split_once("```bash\n").unwrap().1.split_once("```").unwrap().0;
    script.replace("/srv/restic/prod", directory).replace("/etc/restic/vault.key", "vault.key")
}

/// Waits until `gnt-backup status` has `TASK:STATUS`.
#[track_caller]
pub(super) fn becomes(cluster: &Cluster, state: &str) {
    let is_so = wait_until(LIMIT, || {
        std::thread::sleep(Duration::from_millis(200));
        list(cluster, "backup status", "task,status").contains(state)
    });
    assert!(is_so, "no {state} in {}", cluster.ok("backup status").stdout);
}

/// Lists a field of the backups of web1 on the remote.
pub(super) fn stored(cluster: &Cluster, field: &str) -> String {
    list(cluster, "backup remote backups vault --instance web1", field)
}

pub(super) const IMPORT: &str = "backup import -t file -n node1 --remote vault --src-dir web1 --no-start";

pub(super) fn restored(cluster: &Cluster, generation: usize) -> Vec<Vec<u8>> {
    cluster.ok(&format!("{IMPORT} --generation {generation} copy"));
    let found = disks(cluster, "copy");
    cluster.ok("instance remove -f copy");
    found
}

/// Overwrites a part of web1's first disk with data that neither compresses nor repeats.
pub(crate) fn scramble(cluster: &Cluster, from_mib: u64, mib: u64) {
    let file = disk_files(cluster, "web1")[0].display().to_string();
    crate::storage_lab::sh(&format!(
        "dd if=/dev/urandom of={file} bs=1M seek={from_mib} count={mib} conv=notrunc"
    ));
}

/// Makes the nodes use restic 0.18 instead of the installed release.
pub(crate) fn use_restic_0_18(cluster: &Cluster) {
    let program = start(Command::new(script("restic.sh")), "").finish_within(LIMIT).exits(0).stdout;
    use_restic(cluster, Path::new(program.trim()));
}

/// Makes the nodes run these shell lines with restic's arguments, before the restic that they have used so far.
pub(crate) fn wrap_restic(cluster: &Cluster, lines: &str) {
    let settings = fs::read_to_string(cluster.node_dir(1).join("noded.toml")).unwrap();
    let program =
        settings.lines().find_map(|line| line.strip_prefix("restic_program = ")).unwrap_or("restic");
    cluster.script(1, "..", "restic", &format!("{lines}\nexec {program} \"$@\""));
    use_restic(cluster, &cluster.node_dir(1).join("restic"));
}

pub(super) fn use_restic(cluster: &Cluster, program: &Path) {
    for node in cluster.nodes() {
        let file = cluster.dir().join(&node.name).join("noded.toml");
        let before = fs::read_to_string(&file).unwrap();
        let others = Vec::from_iter(before.lines().filter(|line| !line.starts_with("restic_program")));
        fs::write(&file, format!("restic_program = {program:?}\n{}\n", others.join("\n"))).unwrap();
        for verb in ["kill", "start"] {
            cluster.devcluster(&[verb, &node.name]).exits(0);
        }
    }
    crate::backups::settle(cluster, 1);
}
