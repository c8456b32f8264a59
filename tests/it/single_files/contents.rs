//! The bytes, names and errors that come from each kind of disk and backup.

mod long {
    use std::fs;

    use rustix::process::Pid;

    use crate::{
        backups::list,
        harness::guests::powerless_user,
        single_files::{Lab, restart_reader},
    };

    const PAGE: &str = include_str!("../../../docs/backup/single-files.md");
    const HOSTILE: &str = r#"a\x0a!touch "b"\x1b[2J<i>\xe9\\"#;

    fn names_are_text(lab: &Lab, unix: &str) {
        let listed = lab.sh(&format!("gnt-backup list-files web1 {unix}")).exits(0);
        listed.says(&[HOSTILE, "0400 1234 5678", "/etc/passwd"]).does_not_say("\x1b");
        let get = |name: &str| lab.sh(&format!("gnt-backup get-file web1 '{unix}/{name}'"));
        assert_eq!(
            [HOSTILE, "private", "link"].map(|it| get(it).exits(0).stdout),
            ["hostile\n", "secret\n", ""]
        );
        // The appliance and the host have that file, but the guest has not.
        get("outside").exits(1).says(&["a link to /etc/passwd"]).does_not_say("root:");
        get("../../../etc/passwd").exits(2).says(&["without .."]);
        lab.sh(&format!("gnt-backup get-file web1 {unix} | tar -d --numeric-owner -C $F/tree/unix")).exits(0);
    }

    #[test]
    fn files_come_back_exactly_from_ext4_xfs_on_lvm_and_ntfs() {
        let Some(lab) = Lab::new("") else { return };
        lab.sh("head -c 2M /dev/urandom >unknown.raw").exits(0);
        lab.create("", "web1", &["$F/linux.raw", "$F/windows.raw", "$F/luks.raw", "unknown.raw"]);
        lab.sh("gnt-backup export -n node1 --incremental web1; gnt-backup list-files web1").exits(0);
        assert_eq!(
            list(&lab.cluster, "backup list-files web1", "name,type"),
            "/my--vg-home:xfs /sda1:ext4 /sdb1:ntfs /sdc:crypto_LUKS /sdd:unknown"
        );
        for top in ["/sda1", "/my--vg-home", "/sdb1"] {
            lab.sh(&format!(
                r#"for name in random empty sparse 'Übersicht 1.txt'; do
                     gnt-backup get-file -f -o file web1 "{top}/etc/$name"; cmp file "$F/tree/etc/$name"
                   done
                   rm -rf etc; mkdir etc; gnt-backup get-file web1 {top}/etc | tar -x -C etc; diff -r etc $F/tree/etc"#
            ))
            .exits(0);
            let names = list(&lab.cluster, &format!("backup list-files web1 {top}/etc"), "name");
            assert_eq!(names, "empty empty directory random sparse Übersicht 1.txt");
        }
        ["/sda1/unix", "/my--vg-home/unix"].into_iter().for_each(|it| names_are_text(&lab, it));

        for (path, error) in [
            ("/sdc/x", "sdc is encrypted (crypto_LUKS)"),
            ("/sdd/x", "sdd has no known file system"),
            ("/etc/fstab", "/my--vg-home, /sda1, /sdb1"),
            ("/sda1/etc/absent", "no such file"),
            ("/sda1/dev/sda", "no such file"),
        ] {
            lab.sh(&format!("gnt-backup get-file -o failed web1 {path}")).exits(1).says(&[path, error]);
        }
        lab.sh("gnt-backup get-file -o file web1 /sda1/etc/empty").exits(1).says(&["exists"]);
        assert_eq!(lab.sh("echo * .??*").stdout.trim(), "etc file unknown.raw .??*");

        let [appliance] = &lab.appliances()[..] else { panic!("{:?}", lab.appliances()) };
        powerless_user(Pid::from_raw(appliance.parse().unwrap()).unwrap());
        let mounts = fs::read_to_string("/proc/mounts").unwrap();
        let own =
            Vec::from_iter(mounts.lines().filter(|it| it.contains(lab.cluster.dir().to_str().unwrap())));
        assert!(matches!(own[..], [it] if it.starts_with("muster-files ") && it.contains(" ro,")), "{own:?}");
        lab.cluster.ok("backup verify web1");
    }

    #[test]
    fn files_come_back_from_an_older_generation_and_from_a_remote_of_a_2_tib_disk() {
        let Some(Lab { cluster, vault }) = Lab::new("") else { return };
        let lab = Lab { vault: vault.add(&cluster, ""), cluster };
        lab.cluster
            .ok("instance add -t file -n node1 -s 2T -o none --no-nics --no-start --ignore-ipolicy old");
        for number in [1, 2] {
            lab.sh(&format!("mkdir -p {number}/etc/nginx; head -c 5M /dev/urandom >{number}/etc/fstab"))
                .exits(0);
            lab.sh(&format!("echo {number} >{number}/etc/nginx/site")).exits(0);
            lab.format("old", &number.to_string(), 32);
            lab.cluster.ok("backup export -n node1 --remote vault old");
        }
        lab.cluster.ok("instance rename old web1");
        let commands = PAGE.split("```\n").nth(1).unwrap().replace("/sda1", "/sda");
        lab.sh(&format!("{commands}\ncmp fstab 2/etc/fstab; diff -r nginx 1/etc/nginx")).exits(0);
        lab.sh("gnt-backup get-file --generation 1 web1 /sda/etc/fstab | cmp - 1/etc/fstab").exits(0);

        // The new daemon ends what the old one has left, and uses an appliance of the admin's.
        let (built, fixed) =
            (lab.cluster.node_dir(1).join("state/appliance"), lab.cluster.dir().join("fixed"));
        fs::rename(&built, &fixed).unwrap();
        restart_reader(&lab.cluster, 1, "", Some(&fixed));
        assert!(!fs::read_to_string("/proc/mounts").unwrap().contains(lab.cluster.dir().to_str().unwrap()));
        lab.sh("gnt-backup remove -f --all web1; gnt-instance remove -f web1").exits(0);
        lab.sh("gnt-backup get-file --remote vault old /sda/etc/fstab | cmp - 2/etc/fstab").exits(0);
        assert!(!built.exists() && lab.appliances().len() == 1);
    }
}
