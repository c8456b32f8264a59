//! The recorded cluster of 0.3.0, with five weeks of a large site's jobs.

mod long {
    use std::{fs, ops::Range, path::Path, time::Duration};

    use futures::{StreamExt, TryStreamExt, stream};
    use muster_proto::v1::{GetJobRequest, job_service_client::JobServiceClient};
    use muster_tests::rpc;
    use rusqlite::{Connection, params};
    use serde_json::Value;
    use sha2::{Digest, Sha256};

    use crate::{
        harness::cluster::{Cluster, wait_until},
        upgrade::{V0_3_0, recorded::Recorded},
    };

    const JOBS: Range<u64> = 1_000..37_500;
    const LIMIT: Duration = Duration::from_secs(900);

    fn checksum(key: &str, value: &str) -> [u8; 32] {
        Sha256::digest(format!("{key}\0{value}")).into()
    }

    /// Adds copies of a recorded job to a store, as that release would have written them.
    fn add_jobs(path: &Path) {
        let mut store = Connection::open(path).unwrap();
        let store = store.transaction().unwrap();
        let text = |sql: &str| store.query_row(sql, [], |row| row.get::<_, String>(0)).unwrap();
        let mut meta: Value =
            serde_json::from_str(&text("SELECT value FROM records WHERE key = 'meta'")).unwrap();
        assert_eq!(meta["data"]["format"], 4);
        let model = text(
            "SELECT min(key) FROM records WHERE key LIKE 'finished/%' AND value LIKE '%OP_BACKUP_EXPORT%'",
        );
        let model: u64 = model["finished/".len()..].parse().unwrap();
        for (table, prefix, count, sum) in
            [("records", "finished", "records", "sum"), ("archive", "job", "archived", "archive_sum")]
        {
            let value = text(&format!("SELECT value FROM {table} WHERE key = '{prefix}/{model:020}'"));
            let (before, after) = value.split_once(&format!("\"id\":{model},")).unwrap();
            let hex = meta["data"][sum].as_str().unwrap();
            let mut total =
                Vec::from_iter((0..32).map(|at| u8::from_str_radix(&hex[2 * at..][..2], 16).unwrap()));
            let mut insert = store.prepare(&format!("INSERT INTO {table} VALUES (?1, ?2, ?3)")).unwrap();
            for id in JOBS {
                let (key, value) = (format!("{prefix}/{id:020}"), format!("{before}\"id\":{id},{after}"));
                let checksum = checksum(&key, &value);
                total.iter_mut().zip(checksum).for_each(|(byte, other)| *byte ^= other);
                insert.execute(params![key, value, checksum]).unwrap();
            }
            meta["data"][sum] = String::from_iter(total.iter().map(|byte| format!("{byte:02x}"))).into();
            meta["data"][count] = (meta["data"][count].as_u64().unwrap() + JOBS.end - JOBS.start).into();
        }
        let meta = meta.to_string();
        let update = "UPDATE records SET value = ?1, checksum = ?2 WHERE key = 'meta'";
        store.execute(update, params![meta, checksum("meta", &meta)]).unwrap();
        store.commit().unwrap();
    }

    fn read_all(cluster: &Cluster) {
        let read = rpc::call(&cluster.socket(), LIMIT, |channel| async move {
            let get = |id| {
                let mut jobs = JobServiceClient::new(channel.clone());
                async move {
                    jobs.get_job(GetJobRequest { id })
                        .await
                        .map(|job| (job.get_ref().id, job.into_inner().log.len()))
                }
            };
            stream::iter(JOBS).map(get).buffered(16).try_collect::<Vec<_>>().await
        });
        let read = read.unwrap();
        assert!(read.iter().map(|(id, _)| *id).eq(JOBS) && read.iter().all(|(_, lines)| *lines > 0));
    }

    #[test]
    fn all_36500_jobs_are_readable_until_a_retention_is_set() {
        let recorded = Recorded::unpack(V0_3_0, 10 * 86_400);
        let cluster = &recorded.cluster;
        let store = |node| cluster.node_dir(node).join("state/master/cluster.db");
        (1..=3).for_each(|node| add_jobs(&store(node)));
        recorded.start_all();
        read_all(cluster);
        let listed = cluster.ok("job list --no-headers -o id").stdout;
        assert!(
            listed.split_whitespace().map(|id| id.parse().unwrap()).filter(|id| JOBS.contains(id)).eq(JOBS)
        );

        let advice = cluster.gnt("cluster verify").stdout;
        let (_, command) = advice.split_once("gnt-cluster modify --upkeep ").expect(&advice);
        cluster.ok("cluster queue resume");
        cluster.ok(&format!("cluster modify --upkeep {}", command.split_whitespace().next().unwrap()));
        let last = JOBS.end - 1;
        assert!(wait_until(LIMIT, || !cluster.gnt(&format!("job list {last}")).status.success()));
        cluster.ok(&format!("job info {} {last}", JOBS.start));
        cluster.gnt("cluster verify").does_not_say("--upkeep archive");

        cluster.ok("cluster modify --upkeep delete_jobs_after=5d");
        assert!(wait_until(LIMIT, || !cluster.gnt(&format!("job info {last}")).status.success()));
        assert!(fs::metadata(store(2)).unwrap().len() > 100 << 20);
        let has_shrunk = wait_until(LIMIT, || {
            cluster.devcluster(&["kill", "master2"]).exits(0);
            recorded.start(&["master2"]);
            fs::metadata(store(2)).unwrap().len() < 50 << 20
        });
        assert!(has_shrunk);
    }
}
