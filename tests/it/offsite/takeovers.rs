//! A site of release 0.3.0 that comes back after its successor has taken the remote over. `backup_model` has the other cases.

mod long {
    use crate::{
        backups::{create, disks, write},
        harness::cluster::Cluster,
        offsite::vault::{KEEP_ONE, Vault, has_fuse, stored},
        upgrade::real_releases::programs,
    };

    #[test]
    fn an_old_site_of_0_3_0_neither_prunes_nor_supersedes_its_successors_backups() {
        if !has_fuse() {
            return;
        }
        let old = Cluster::of_build(&programs("67e0b052"), &["--nodes", "1"], |_| {});
        let first = create(&old, 1);
        let vault = Vault::new().add(&old, KEEP_ONE);
        old.ok("cluster watcher pause 1d");
        old.ok("backup export -n node1 --remote vault web1");
        old.ok("backup remote save-config vault");

        let new = Cluster::bare(1);
        vault.restore_configuration(&new);
        new.ok("backup restore-site --take-over -f vault");
        assert!(disks(&new, "web1") == first);
        let comes_back = |byte| {
            write(&old, 1, byte);
            old.ok("backup export -n node1 --remote vault web1");
            old.gnt("backup remote prune vault").exits(1).says(&["this-remote-was-taken-over"]);
        };
        comes_back(8);
        new.ok("backup restore -f --remote vault web1").says(&["had lost the remote"]);
        assert!(disks(&new, "web1") == first);

        let second = write(&new, 1, 2);
        new.ok("backup export -n node1 --remote vault web1");
        comes_back(9);
        new.ok("backup remote prune vault");
        assert_eq!(stored(&new, "generation,state"), "2:sound 3:superseded");
        write(&new, 1, 3);
        new.ok("backup restore -f --remote vault web1");
        assert!(disks(&new, "web1") == second);
        old.ok("backup remote save-config vault");
        new.ok("backup remote save-config vault");
        old.ok("backup remote save-config vault");
        let own = "restic snapshots --json --tag kind=configuration | jq -r '.[-2].id'";
        vault
            .sh(
                &new,
                &format!("gnt-backup fetch-config dev | cmp - <(restic dump $({own}) configuration.tar)"),
            )
            .exits(0);
    }
}
