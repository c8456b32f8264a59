//! The policies for data with the tag `pci`.

use super::site::{Site, VERSIONS};
use crate::offsite::vault::has_fuse;

const IMPORT: &str = "backup import -t file --no-start --src-node node2 --src-dir card";

/// Returns a site with `card`, which has the tag and one generation, and `toy` in another project.
fn site(nodes: u32, version: &str) -> Site {
    let site = Site::new(nodes, version);
    site.ok("project add pay");
    site.ok("project add lab");
    site.add("card", "--no-nics --project pay --tags pci");
    site.add("toy", "--no-nics --project lab");
    site.ok("backup export -n node2 --incremental card");
    site
}

#[test]
fn the_tag_stays_with_the_data() {
    for version in VERSIONS {
        let site = site(2, version);
        let id = site.list("backup list", "uuid");
        site.install("50-pci-tag");
        site.ok("instance add-tags card prod");
        site.ok("instance remove-tags card prod");
        site.ok(&format!("{IMPORT} -n node2 copy"));
        site.ok("instance snapshot create card first");
        site.ok("instance snapshot rollback -f card first");

        let reason = "the data would lose the tag pci";
        site.denies("instance remove-tags card pci", reason);
        site.denies(&format!("{IMPORT} -n node2 --no-tags plain"), reason);
        site.denies(&format!("backup restore -f --id {id} toy"), reason);
        site.denies("instance clone --no-tags card plain", reason);
    }
}

#[test]
fn no_pci_disk_goes_off_site() {
    if !has_fuse() {
        return;
    }
    for version in VERSIONS {
        let site = site(2, version);
        let id = site.list("backup list", "uuid");
        site.add_vault();
        site.install("51-pci-on-site");
        site.ok("backup export -n node2 --remote vault toy");

        let reason = "pci data stays on site";
        site.denies("backup upload --remote vault card", reason);
        site.denies(&format!("backup upload --remote vault --id {id} toy"), "not one of its own generations");
        // The local generation is made, and the master has no upload left to repeat.
        site.gnt("backup export -n node2 --remote vault card").exits(1).says(&[reason]);
        assert!(!site.list("backup status", "task,instance").contains("upload:card"));
        site.ok("instance rename card card2");
        site.denies("backup upload --remote vault card", reason);
        site.denies("backup upload --remote vault card2", reason);
        site.ok("instance remove-tags card2 pci");
        site.denies("backup upload --remote vault card2", reason);
        site.ok("instance remove -f card2");
        site.denies(&format!("backup upload --remote vault --id {id} card"), reason);
        // `dev` is the cluster's configuration.
        assert_eq!(site.list("backup remote backups vault", "name"), "dev toy");
    }
}

#[test]
fn no_pci_disk_gets_into_another_project() {
    if !has_fuse() {
        return;
    }
    for version in VERSIONS {
        let site = site(2, version);
        let id = site.list("backup list", "uuid");
        site.add_vault();
        site.ok("backup upload --remote vault card");
        site.install("52-pci-project");
        site.ok("backup restore -f card");
        site.ok(&format!("{IMPORT} -n node2 --project pay copy"));

        let reason = "pci data stays in project pay";
        site.denies("instance modify --project lab card", reason);
        site.denies("instance clone --project lab card plain", reason);
        site.denies("instance add-tags toy pci", reason);
        site.denies(&format!("backup restore -f --id {id} toy"), reason);
        site.denies(&format!("backup restore -f --remote vault --id {id} toy"), reason);
        site.denies(&format!("{IMPORT} -n node2 --no-tags --project lab plain"), reason);
        site.ok("instance remove -f card");
        site.denies(&format!("{IMPORT} -n node2 --no-tags --project lab plain"), reason);
        site.denies(&format!("{IMPORT} -n node2 --remote vault --no-tags --project lab plain"), reason);
    }
}

#[test]
fn pci_data_stays_on_its_nodes() {
    for version in VERSIONS {
        let site = site(3, version);
        site.install("53-pci-nodes");
        site.ok("cluster verify").does_not_say("ENODEHOOKS");
        site.ok("backup drill -n node1 card");
        site.ok("backup export -n node1 card");
        site.ok("instance move -f -n node3 toy");
        site.ok("instance add -t mirror -s 1M -o none --no-start --tags pci placed");
        assert!(!site.list("instance list placed", "pnode,snodes").contains("node3"));

        let reason = "may not hold pci data";
        site.denies("backup drill -n node3 card", reason);
        site.denies("instance move -f -n node3 card", reason);
        site.denies("instance modify -t mirror -n node3 card", reason);
        site.denies("instance clone -n node3 card copy", reason);
        site.denies(&format!("{IMPORT} -n node3 copy"), reason);
        site.denies("backup export -n node3 card", reason);
        site.denies("instance add-tags toy pci", reason);
    }
}

#[test]
fn an_image_keeps_the_tag_and_the_owner() {
    let site = site(2, "2");
    site.install("50-pci-tag");
    site.install("52-pci-project");
    site.denies("os capture card everybodys", "pci data stays in project pay");
    site.ok("os capture --project pay card pay.gold");
    site.ok("os capture toy toys");
    let add = "instance add -t file -n node2 -s 1M --no-start --no-nics";
    site.ok(&format!("{add} -o toys --project lab plain"));

    // The source's tags outlast it.
    site.ok("instance remove -f card");
    site.denies(&format!("{add} -o pay.gold --project pay copy"), "the data would lose the tag pci");
    site.ok(&format!("{add} -o pay.gold --project pay --tags pci copy"));
    site.add("bare", "--project pay");
    site.denies("instance reinstall -f -o pay.gold bare", "the data would lose the tag pci");
}
