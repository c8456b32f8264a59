//! When an instance has a seed, and when cloud-init sees a new instance in it.

use super::{ADD, add_image, cluster, file, key, key_file, seed};
use crate::harness::cluster::wait_for;

#[test]
fn images_keys_and_user_data_imply_a_seed() {
    let cluster = cluster(1);
    add_image(&cluster);
    let mut count = 0;
    let mut has_seed = |flags: &str| {
        count += 1;
        cluster.ok(&format!("{ADD} --no-start {flags} web{count}"));
        cluster.instance(&format!("web{count}")).cloud_init.is_some()
    };
    let (keys, data) = (key_file(&cluster, 1), file(&cluster, "data", "#cloud-config\n"));
    assert!(!has_seed("-o debian") && !has_seed("-o cloud --no-cloud-init"));
    assert!(has_seed("-o cloud") && has_seed("-o debian --cloud-init"));
    assert!(
        has_seed(&format!("-o debian --ssh-key {keys}")) && has_seed(&format!("-o none --user-data {data}"))
    );

    cluster.ok(&format!("cluster modify --default-ssh-key {keys}")).says(&["until their next start"]);
    assert!(has_seed("-o debian"));
    assert!(
        !has_seed("-o none") && !has_seed("-o debian --no-install") && !has_seed("-o debian --no-cloud-init")
    );
    cluster.ok("instance reinstall -f web1");
    assert_eq!(cluster.instance("web1").cloud_init, None, "only another OS implies a seed");
    cluster.ok("instance reinstall -f -o cloud web1");
    assert!(seed(&cluster, "web1").ssh_keys.is_empty(), "default keys are not copied to the instance");
}

#[test]
fn an_image_without_any_key_gets_a_warning() {
    let cluster = cluster(1);
    add_image(&cluster);
    cluster.ok(&format!("{ADD} -o cloud web1")).says(&["web1 gets no SSH key", "--ssh-key"]);
    cluster.ok(&format!("cluster modify --default-ssh-key {}", key_file(&cluster, 1)));
    cluster.ok(&format!("{ADD} -o cloud web2")).does_not_say("no SSH key");
}

#[test]
fn only_new_user_data_changes_the_instance_id() {
    let cluster = cluster(2);
    let (one, two) = (key_file(&cluster, 1), key_file(&cluster, 2));
    cluster.ok(&format!("instance add -t mirror -n node1:node2 -s 1M -o debian --ssh-key {one} web1"));
    let last = seed(&cluster, "web1");
    for line in [
        "instance reboot -t full web1",
        "instance failover -f web1",
        "instance modify -m 256 --net add --cloud-init web1",
        &format!("instance modify --ssh-key {one} web1"),
        &format!("cluster modify --default-ssh-key {two}"),
        "instance shutdown web1",
        "instance rename web1 web2",
        "instance rename web2 web1",
        "instance reinstall -f web1",
        "instance start web1",
    ] {
        cluster.ok(line);
        assert_eq!(cluster.instances()[0].cloud_init.as_ref(), Some(&last), "{line}");
    }
    let data = format!("--user-data {}", file(&cluster, "data", "#cloud-config\n"));
    cluster.ok(&format!("instance modify {data} web1")).says(&["repeats its first-boot setup"]);
    assert_ne!(seed(&cluster, "web1").instance_id, last.instance_id);

    let last = seed(&cluster, "web1");
    for flags in [&data, &*format!("--ssh-key {two}"), "--no-ssh-keys", "--no-user-data"] {
        cluster.ok(&format!("instance modify {flags} web1")).does_not_say("first-boot");
        assert_eq!(seed(&cluster, "web1").instance_id, last.instance_id, "{flags}");
    }
    cluster.ok("instance modify --no-cloud-init web1");
    assert_eq!(cluster.instance("web1").cloud_init, None);
}

#[test]
fn changed_keys_are_pending_until_the_next_start() {
    let cluster = cluster(1);
    let names = ["web1", "web2", "web3"];
    for name in names {
        cluster.ok(&format!("{ADD} -o debian --ssh-key {} {name}", key_file(&cluster, 1)));
    }
    let pending =
        || names.map(|name| cluster.ok(&format!("instance info {name}")).stdout.contains("new SSH keys"));
    let change = format!("instance modify --ssh-key {} web2", key_file(&cluster, 2));
    cluster.ok(&change).says(&["web2 accepts its previous SSH keys", "reboot -t full"]);
    wait_for("only web2 needs a restart", || pending() == [false, true, false]);
    cluster.ok(&format!("cluster modify --default-ssh-key {}", key_file(&cluster, 3)));
    cluster.ok("instance reboot -t full web2");
    wait_for("only the others need a restart", || pending() == [true, false, true]);
}

#[test]
fn a_copy_under_another_name_is_a_new_instance_without_user_data() {
    let cluster = cluster(1);
    let (keys, data) = (key_file(&cluster, 1), file(&cluster, "data", "#cloud-config\n"));
    cluster.ok(&format!(
        "{ADD} -o debian --ssh-key {keys} --user-data {data} --os-parameters-private token=a web1"
    ));
    let exported = seed(&cluster, "web1");
    cluster.ok("backup export -n node1 web1");
    cluster.ok("instance remove -f web1");
    let import = |rest: &str| {
        cluster.ok(&format!("backup import -t file -n node1 --src-node node1 --src-dir web1 {rest}"))
    };
    import("web1");
    assert_eq!(seed(&cluster, "web1"), exported);
    cluster.ok("instance remove -f web1");
    import(&format!("--ssh-key {} web1", key_file(&cluster, 2)));
    assert_eq!(seed(&cluster, "web1").instance_id, exported.instance_id);
    assert_eq!(cluster.instance("web1").os_params_private, ["token"]);

    import("old").says(&["old does not get the user data of web1"]);
    cluster.ok("instance clone web1 clone").says(&["clone does not get the user data of web1"]);
    for (name, keys) in [("old", 1), ("clone", 2)] {
        let copy = seed(&cluster, name);
        assert_ne!(copy.instance_id, exported.instance_id);
        assert_eq!((copy.ssh_keys, copy.user_data_bytes), (vec![key(keys)], 0), "{name}");
    }
    import(&format!("--user-data {data} again")).does_not_say("user data");
    assert_eq!(seed(&cluster, "again").user_data_bytes, exported.user_data_bytes);

    import(&format!("--ssh-key {} --no-user-data other", key_file(&cluster, 2)));
    let other = seed(&cluster, "other");
    assert_eq!((other.ssh_keys, other.user_data_bytes), (vec![key(2)], 0));
    import("--no-cloud-init bare");
    assert_eq!(cluster.instance("bare").cloud_init, None);
}
