//! Added vCPUs and memory, and the balloon, as the guest and its node see them.

mod long {
    use crate::{
        debian::lab::{self, booted, in_guest, slowly},
        harness::{cluster::wait_for, guests},
    };

    #[test]
    fn a_guest_sees_added_vcpus_and_memory_and_then_migrates() {
        let Some(files) = lab::guest_files() else { return };
        let cluster = lab::cluster(2, None, &[]);
        let ask = |line: &str| in_guest(&cluster, "web1", line);
        let memory_mib =
            || ask("awk '/^MemTotal/ { print int($2 / 1024) }' /proc/meminfo").parse::<u64>().unwrap();
        let modify =
            |flags| slowly(&cluster, &format!("instance modify {flags} web1")).does_not_say("warning");
        slowly(&cluster, &format!("os add debian {}", files.join("debian.qcow2").display()));
        let add =
            "instance add -t sharedfile -n node1 -s 1G -o debian --net 0:network=lan,ip=pool -H balloon";
        let key = cluster.dir().join("id_ed25519.pub");
        slowly(
            &cluster,
            &format!(
                "{add} -B memory=384,memory_ceiling=4G,vcpus_ceiling=4 --ssh-key {} web1",
                key.display()
            ),
        );
        booted(&cluster, 1, "web1");
        let at_boot = memory_mib();
        modify("-B maxmem=512,vcpus=2");
        modify("-B maxmem=1024");
        assert_eq!((ask("nproc").as_str(), memory_mib()), ("2", at_boot + 640));

        // More than the memory of the boot can hold.
        let sum =
            ask("sudo mount -o remount,size=500M /dev/shm; yes | head -c 400M >/dev/shm/x; cksum /dev/shm/x");
        slowly(&cluster, "instance migrate -f -n node2 web1");
        assert_eq!(ask("taskset -c 1 cksum /dev/shm/x"), sum);
        let resident_mib = || {
            let text = guests::process_status(guests::pid(&cluster, 2, "web1"), "VmRSS");
            text.split(' ').next().unwrap().parse::<u64>().unwrap() / 1024
        };
        let full = resident_mib();
        ask("rm /dev/shm/x");
        wait_for("free pages return to the node", || resident_mib() + 200 < full);

        modify("-B vcpus=3 --runtime-memory 640M");
        slowly(&cluster, "instance migrate -f -n node1 web1");
        assert_eq!((ask("nproc").as_str(), memory_mib()), ("3", at_boot + 256));
        wait_for("the balloon is listed", || {
            cluster.instance("web1").running.is_some_and(|it| it.memory_mib == 640)
        });
        modify("--runtime-memory 1G");
        assert_eq!(memory_mib(), at_boot + 640);
    }
}
