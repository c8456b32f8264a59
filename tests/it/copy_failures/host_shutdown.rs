//! A host that shuts down during a long copy.

mod labs {
    use crate::{
        backups::settle,
        copy_failures::{
            Operation,
            guest::assert_holds,
            site::{Site, Variant},
        },
        harness::{cluster::run, guests::has_status},
        host_shutdown::noded,
    };

    #[test]
    fn a_host_shutdown_cancels_a_disk_move() {
        let site = Site::new(Variant::Plain);
        std::fs::create_dir(site.other_pool()).unwrap();
        let (cluster, mut guest) = (&site.cluster, Operation::PoolMove.prepare(&site));
        let volume = site.volumes("web1").remove(0);
        let job = Operation::PoolMove.hold(&site, &mut guest);
        guest.drain();
        run(noded(cluster, 2, "stop-guests --timeout 1s")).exits(0);
        assert!(!settle(cluster, job));
        cluster
            .ok(&format!("job info {job}"))
            .says(&["interrupted, because this node's host is shutting down"]);
        assert_eq!(site.volumes("web1")[0], volume);
        assert_holds(&volume, guest.records);
        run(noded(cluster, 2, "allow-guests")).exits(0);
        cluster.ok("instance start web1");
        has_status(cluster, "web1", "running");
    }
}
