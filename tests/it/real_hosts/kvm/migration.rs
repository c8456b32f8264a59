//! Live migrations of a guest that runs meanwhile.

use super::super::lab::Lab;

#[test]
fn a_mirrored_guest_that_checks_itself_migrates_there_and_back() {
    let Some(lab) = Lab::take() else { return };
    lab.add_tiny(1, &format!("-H cpu_type={}", lab.common_cpu()));
    lab.ok(1, "gnt-instance info tiny1").says(&["kvm"]).does_not_say("without KVM");
    lab.counters(1, "d?");
    for node in [2, 1, 2] {
        lab.ok(1, "gnt-instance migrate -f tiny1")
            .says(&["the guest was paused for"])
            .does_not_say("warning");
        lab.keeps_checking(node);
    }
    let query = r#"printf '{"execute":"%s"}' qmp_capabilities query-migrate-capabilities"#;
    let capabilities = lab.ok(2, &format!("{{ {query}; sleep 3; }} | socat - UNIX:$(echo /run/muster/*.o)"));
    capabilities.says(&[r#"{"state": true, "capability": "multifd"}"#]);
    lab.ok(1, "gnt-instance shutdown --timeout 0 tiny1; gnt-cluster verify");
    let [disk, replica] = [2, 1].map(|node| lab.ok(node, "cat /srv/muster/storage/*.raw | sha256sum").stdout);
    assert_eq!(disk, replica);
}

#[test]
fn a_poorer_cpu_is_refused_and_avoided() {
    let Some(lab) = Lab::take() else { return };
    lab.common_cpu();
    lab.ok(1, "gnt-instance add -t diskless -n node1 -m 32M --no-nics -o tiny -H vga=none tiny1");
    lab.booted(1);
    lab.on(1, "gnt-instance migrate -f -n node2 tiny1")
        .exits(1)
        .says(&["lacks CPU features that the guest has: sha-ni"]);
    for command in ["gnt-instance migrate -f tiny1", "gnt-node migrate -f node1"] {
        lab.on(1, command).exits(1).says(&["lacks CPU features that the guest has on node1: sha-ni"]);
    }
    assert_eq!(lab.counters(1, "s").invalid_opcodes, 0);
    lab.ok(1, "gnt-instance migrate -f --ignore-cpu-mismatch tiny1").says(&["sha-ni"]);
    assert_eq!(lab.counters(2, "s").invalid_opcodes, 1, "the refusal was right");
}

#[test]
fn a_guest_that_does_not_converge_stays_and_runs() {
    let Some(lab) = Lab::take() else { return };
    lab.add_tiny(2, "");
    lab.ok(1, "gnt-cluster modify -H migration_bandwidth=1");
    lab.counters(2, "d?");
    // The full throttle all but stops a guest on an emulated host, and then any migration converges.
    let limit = r#"{"execute":"qmp_capabilities"}{"execute":"migrate-set-parameters","arguments":{"max-cpu-throttle":20}}"#;
    lab.ok(2, &format!("{{ echo '{limit}'; sleep 3; }} | socat - UNIX:$(echo /run/muster/*.o)"))
        .does_not_say("error");
    let failed = lab.on(1, "gnt-instance migrate -f tiny1").exits(1);
    failed.says(&["does not converge", "throttled by 20%", "migration_downtime"]);
    lab.keeps_checking(2);
    lab.ok(1, "gnt-instance modify -H migration_downtime=60000 tiny1; gnt-instance migrate -f tiny1");
    lab.keeps_checking(1);
}

#[test]
fn a_migration_survives_the_loss_of_its_master_and_names_a_shutdown() {
    let Some(lab) = Lab::take() else { return };
    lab.add_tiny(2, "");
    let is_sending = "test -e /var/lib/muster/node/qemu/*/sending.json";
    let submit = || {
        let job = lab.ok(1, "gnt-instance migrate -f --submit tiny1").job();
        lab.until(2, is_sending);
        job
    };
    // The first pass takes over 20 s.
    lab.ok(1, "gnt-cluster modify -H migration_bandwidth=1");
    lab.counters(2, "f?");
    let job = submit();
    lab.ok(1, "systemctl stop muster-masterd");
    lab.until(2, &format!("! {is_sending}"));
    lab.keeps_checking(2);
    lab.ok(1, "systemctl start muster-masterd");
    lab.until(1, &format!("gnt-job info {job} | grep -q '^  error'"));
    lab.on(1, &format!("gnt-job info {job}")).says(&["the master did not continue the migration"]);
    lab.in_sync("tiny1");

    let job = submit();
    lab.on(2, "{ printf p; sleep 5; } | socat -u - UNIX:$(echo /run/muster/*.c)");
    lab.on(1, &format!("gnt-job watch {job}")).says(&["it has shut down during the migration"]);
    lab.has_status("tiny1", "USER_down");
}
