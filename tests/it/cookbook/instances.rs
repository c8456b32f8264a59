//! The policies for the names, sizes, images and addresses of instances.

use serde_json::json;

use super::site::{Site, VERSIONS};

#[test]
fn only_listed_names_are_given() {
    for version in VERSIONS {
        let site = Site::new(2, version);
        site.install("10-allow-list");
        site.write("node1/hooks/allowed-instances", "web*\n");
        site.add("web1", "");
        site.ok("instance rename web1 web2");
        site.ok("backup export -n node2 web2");

        let reason = "db1 is not on the list";
        site.denies("instance rename web2 db1", reason);
        site.denies("instance add -t diskless -n node2 -o none db1", reason);
        site.denies("instance clone web2 db1", reason);
        site.denies("backup import -t file -n node2 --src-node node2 --src-dir web2 db1", reason);
        site.denies("import ovf -t file -n node2 $DIR/machine.ovf db1", reason);
    }
}

#[test]
fn no_instance_grows_beyond_the_memory_limit() {
    for version in VERSIONS {
        let site = Site::new(2, version);
        site.add("heir", "");
        site.add("big", "-m 32G");
        site.ok("instance snapshot create big large");
        site.ok("backup export -n node2 big");
        site.install("60-memory-limit");
        site.ok("instance modify -m 24G big");
        site.ok("instance modify -m 1G big");
        site.ok("cluster modify -B memory=2G");
        site.ok("instance start -B memory=16G big");
        site.ok("instance shutdown big");

        let reason = "big would have 32768 MiB";
        site.denies("instance start -B memory=32G big", reason);
        site.denies("instance modify -m 32G big", reason);
        site.denies("instance snapshot rollback -f big large", reason);
        site.denies("cluster modify -B memory=32G", "heir would have 32768 MiB");
        let reason = "new would have 32768 MiB";
        site.denies("instance add -t diskless -n node2 -o none -m 32G new", reason);
        site.denies("instance clone -n node2 -m 32G big new", reason);
        site.denies("backup import -t file -n node2 --src-node node2 --src-dir big new", reason);
        site.denies("import ovf -t file -n node2 -m 32G $DIR/machine.ovf new", reason);
    }
}

#[test]
fn only_approved_images_are_used() {
    for version in VERSIONS {
        let site = Site::new(2, version);
        site.ok("os add gold $DIR/disk.raw");
        site.ok("os add brass $DIR/disk.raw");
        site.add("old", "");
        site.ok("backup export -n node2 old");
        site.ok("os add setup $DIR/setup.iso");
        site.install("61-approved-images");
        let script = "node1/hooks/effect-create-pre.d/61-approved-images";
        let images = site.list("os list", "name,sha256");
        let digest = images.split(' ').find_map(|it| it.strip_prefix("gold:")).unwrap();
        site.write(script, &site.read(script).replace("SHA256", digest));
        site.ok("instance add -t file -n node2 -s 2M -o gold --no-start web");
        site.ok("instance clone web twin");
        site.ok("instance modify -m 256M old");
        site.ok("instance snapshot create web first");
        site.ok("instance snapshot remove -f web first");
        site.ok("instance reinstall -f web");
        site.ok("instance remove -f twin");

        site.denies("import ovf -t file -n node2 -o gold $DIR/machine.ovf new", "from outside the cluster");
        site.denies(
            "import ovf --dry-run -t file -n node2 -o gold $DIR/machine.ovf new",
            "from outside the cluster",
        );
        site.denies(
            "backup import -t file -n node2 -o gold --src-node node2 --src-dir old new",
            "the data is from none",
        );
        site.denies("instance add -t file -n node2 -s 2M -o brass new", "brass is not an approved image");
        site.denies("instance reinstall -f -o brass web", "brass is not an approved image");
        site.denies(
            "backup import -t file -n node2 --src-node node2 --src-dir old new",
            "none is not an approved image",
        );
        site.denies("instance modify -o gold old", "only a label");
        site.denies(
            "instance start -H boot_order=cdrom,cdrom_image_path=setup web",
            "setup is not an approved",
        );
        site.denies("instance modify -H cdrom_image_path=setup web", "setup is not an approved");
        site.ok("instance remove -f web");
        site.ok("os remove -f gold");
        site.write("disk.raw", &"y".repeat(1 << 20));
        site.ok("os add gold $DIR/disk.raw");
        site.denies("instance add -t file -n node2 -s 2M -o gold new", "gold is not an approved image");
    }
}

#[test]
fn jobs_that_run_at_once_share_a_team_s_budget() {
    let site = Site::new(2, "2");
    site.ok("project add shop");
    let names = ["a", "b", "c", "d", "e"];
    names.iter().for_each(|name| site.add(name, "--project shop"));
    site.install("63-team-budget");
    // The jobs overlap, and each alone is within the budget.
    site.cluster.script(1, "effect-reconfigure-pre.d", "99-slow", "sleep 1");
    site.gnt("instance modify -B vcpus=3 a b c d e").exits(1).says(&["its budget is 100"]);
    let vcpus = || site.cluster.instances().iter().map(|it| it.vcpus).sum::<u32>();
    assert_eq!(vcpus(), 9);

    site.ok("instance modify -B vcpus=1 a b c d e");
    let entry = |name| {
        json!({
            "instance_name": name, "project": "shop", "os_type": "none", "pnode": "node2", "start": false,
            "disk_template": "diskless", "disks": [], "beparams": {"vcpus": 2},
        })
    };
    site.write("batch.json", &json!(["f", "g", "h", "i"].map(entry)).to_string());
    site.gnt("instance batch-create $DIR/batch.json").exits(1).says(&["its budget is 100"]);
    assert!(vcpus() <= 9, "{}", vcpus());

    site.add("other", "-B vcpus=5");
    site.denies("instance modify --project shop other", "Project shop would cost");
    site.ok("instance remove -f a");
}

#[test]
fn the_inventory_follows_every_change() {
    for version in VERSIONS {
        let site = Site::new(3, version);
        site.install("80-inventory");
        site.add("web", "--ip 192.0.2.10");
        assert_eq!(site.read("node1/hooks/hosts"), "192.0.2.10 web\n");
        site.ok("instance snapshot create web first");
        site.ok("instance modify --ip 192.0.2.20 web");
        assert_eq!(site.read("node1/hooks/hosts"), "192.0.2.20 web\n");
        site.ok("instance snapshot rollback -f web first");
        site.ok("instance modify --dry-run --ip 192.0.2.30 web");
        assert_eq!(site.read("node1/hooks/hosts"), "192.0.2.10 web\n");
        site.ok("instance snapshot remove -f web first");
        site.ok("instance rename web www");
        assert_eq!(site.read("node1/hooks/hosts"), "192.0.2.10 www\n");

        site.ok("cluster backup $DIR/saved");
        let saved = site.read("node1/hooks/inventory.json");
        assert!(saved.contains("node2"));
        site.ok("instance move -f -n node3 www");
        assert!(site.read("node1/hooks/inventory.json").contains("node3"));
        site.restore_configuration();
        site.write("node1/hooks/inventory.json", &saved);
        site.ok("cluster reconcile --adopt");
        assert!(site.read("node1/hooks/inventory.json").contains("node3"));
        site.ok("instance remove -f www");
        assert_eq!(site.read("node1/hooks/hosts"), "");
    }
}
