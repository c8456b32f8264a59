//! A real S3 server: `tests/storage/s3_lab.sh`.

use std::{fs, process::Command};

use super::vault::{LIMIT, Vault, script};
use crate::harness::cluster::{Output, start};

pub(crate) const CREDENTIALS: &str = "--credentials-file s3.env";

pub(crate) struct Server(tempfile::TempDir);

impl Server {
    /// Starts one, and describes a repository in its bucket `backups`.
    pub(crate) fn start() -> (Server, Vault) {
        let (server, vault) = (Server(tempfile::tempdir().unwrap()), Vault::new());
        server.control("start").exits(0);
        fs::copy(server.0.path().join("s3.env"), vault.safe.path().join("s3.env")).unwrap();
        let endpoint = fs::read_to_string(server.0.path().join("endpoint")).unwrap();
        (server, Vault { location: format!("s3:http://{}/backups", endpoint.trim()), ..vault })
    }

    pub(super) fn control(&self, verb: &str) -> Output {
        let mut command = Command::new(script("s3_lab.sh"));
        command.arg(verb).arg(self.0.path());
        start(command, "").finish_within(LIMIT)
    }

    /// Restricts the user to some of `read,write,delete`.
    pub(crate) fn allow(&self, operations: &str) {
        let dir = self.0.path().display();
        crate::storage_lab::sh(&format!(
            "radosgw-admin -c {dir}/ceph.conf user modify --uid lab --op-mask {operations}"
        ));
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.control("stop");
    }
}

mod long {
    use super::*;
    use crate::{
        backups::create,
        harness::cluster::Cluster,
        offsite::vault::{has_fuse, restored, use_restic_0_18},
    };

    #[test]
    fn tls_works_with_both_releases_and_only_with_the_servers_ca() {
        if !has_fuse() {
            return;
        }
        let ((server, vault), cluster) = (Server::start(), Cluster::up(1));
        let vault =
            Vault { location: vault.location.replace("http://127.0.83.3", "https://127.0.83.4"), ..vault };
        let add = format!("gnt-backup remote add --new-key vault.key {CREDENTIALS} other $RESTIC_REPOSITORY");
        vault.sh(&cluster, &add).exits(1).says(&["is not trusted"]);
        let vault =
            vault.add(&cluster, &format!("{CREDENTIALS} --ca-file {}/tls.pem", server.0.path().display()));
        let content = create(&cluster, 1);
        cluster.ok("backup export -n node1 --remote vault web1");
        use_restic_0_18(&cluster);
        assert!(restored(&cluster, 1) == content);
        cluster.ok("backup remote remove -f vault");
        vault.sh(&cluster, &add).exits(1).says(&["is not trusted"]);
    }
}
