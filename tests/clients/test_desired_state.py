"""The master's workflow that applies a description."""

import json

import muster
import pytest
import yaml

from harness import code_block, wait_for

MASTERS = 3


@pytest.fixture(scope="module")
def admin(cluster):
    cluster.gnt("cluster modify --hooks-version 2")
    cluster.add_image("debian13")
    with muster.connect(cluster.sockets) as client:
        yield client


def create(client, name, **fields):
    described = {"name": name, "os": "none", "memory": "64M", "disks": [{"size": "1M"}]} | fields
    return client.apply(client.plan_instance(described)).result["uuid"]


def current(client, name):
    return client.plan_instance({"name": name}).instance


def test_the_manuals_descriptions_converge(cluster, admin):
    for plan, word in [(admin.plan_network, "subnet:"), (admin.plan_instance, "memory:")]:
        described = yaml.safe_load(code_block("automation/desired-state.md", word))
        assert admin.apply(plan(described), dry_run=True).dry_run
        assert plan(described).action == "create"
        admin.apply(plan(described))
        assert plan(described).action == "none"
    node = current(admin, "web1").primary
    cluster.gnt("instance failover -f web1")
    assert plan(described).action == "none"
    assert [it.path for it in plan(described | {"node": node}).differences] == ["node"]
    admin.apply(plan(described | {"node": node}, allow_restart=True))
    assert current(admin, "web1").primary == node


@pytest.mark.parametrize("dry_run", [True, False])
def test_the_guard_of_the_last_step_sees_the_earlier_ones_and_prevents_all(cluster, admin, dry_run):
    name = f"guarded{dry_run:d}"
    create(admin, name)
    plan = admin.plan_instance({"name": name, "memory": "96M", "disks": [{"size": "2T"}]}, allow_restart=True)
    assert [step.restarts for step in plan.steps] == [False, False, True]
    with (
        cluster.hook("instance-reboot-pre.d", 'echo $GANETI_INSTANCE_DISK0_SIZE; cat "$GANETI_OPERATION_PATH"; exit 1'),
        pytest.raises(muster.Denied) as denial,
    ):
        admin.apply(plan, dry_run=dry_run)
    size, file = denial.value.output.split("\n", 1)
    assert (int(size), json.loads(file)["before"]["be_params"]["maxmem"]) == (2 << 20, "96")
    assert current(admin, name).serial == plan.instance.serial


def test_w6_a_deferred_step_warns_in_a_dry_run_and_holds_back_the_first_step(cluster, admin):
    create(admin, "deferred")
    cluster.gnt("hooks policy set disk-grow-pre.d defer=yes")
    plan = admin.plan_instance({"name": "deferred", "notes": "x", "disks": [{"size": "2M"}]})
    with cluster.hook("disk-grow-pre.d", "echo needs approval; exit 75"):
        assert "needs approval" in str(admin.warnings(admin.apply(plan, dry_run=True)))
        job = admin.submit(plan.submit)
        step = wait_for("the children", lambda: admin.job(job).child_jobs)[0]
        wait_for("the deferral", lambda: admin.job(step).phase == "deferred")
        assert admin.job(step).dry_run
        assert current(admin, "deferred").notes == ""
    cluster.gnt(f"job retry {step}")
    admin.wait(job)
    assert current(admin, "deferred").disks[0].size_mib == 2


def test_two_applications_add_a_disk_once_across_a_takeover(cluster, admin):
    create(admin, "twice")
    plan = admin.plan_instance({"name": "twice", "tags": ["a"], "disks": [{}, {"size": "1M"}]})
    cluster.gnt("cluster queue pause")
    jobs = [admin.submit(plan.submit) for _ in range(2)]
    with cluster.held("instance-modify-pre.d") as gate:
        cluster.gnt("cluster queue resume")
        wait_for("the step", gate.runs)
        with cluster.dead_master():
            gate.open()
            assert [len(admin.wait(job).child_jobs) for job in jobs] == [3, 0]
    assert len(current(admin, "twice").disks) == 2


def test_a_description_never_reaches_a_namesake_or_a_longer_name(cluster, admin):
    create(admin, "mail.example.org", running=False)
    assert admin.plan_instance({"name": "mail"}, absent=True).action == "none"
    removal = admin.plan_instance({"name": "mail.example.org"}, absent=True)
    cluster.gnt("instance rename mail.example.org old")
    namesake = create(admin, "mail.example.org")
    with pytest.raises(muster.Refused) as raised:
        admin.apply(removal)
    assert (raised.value.reason, current(admin, "mail.example.org").uuid) == ("conflict", namesake)


def test_a_harmless_plan_removes_no_disk_that_was_added_since(cluster, admin):
    create(admin, "late", disks=[{"name": "root", "size": "1M"}])
    plan = admin.plan_instance({"name": "late", "disks": [{"name": "root", "size": "2M"}]}, allow_data_loss=True)
    cluster.gnt("instance modify --disk add:size=1M late")
    with pytest.raises(muster.Refused) as raised:
        admin.apply(plan)
    assert (raised.value.reason, len(current(admin, "late").disks)) == ("data_loss", 2)


def test_a_destructive_plan_removes_only_the_disks_that_it_showed(cluster, admin):
    root = {"name": "root", "size": "1M"}
    create(admin, "shown", disks=[root, {"name": "scratch", "size": "1M"}])
    plan = admin.plan_instance({"name": "shown", "disks": [root]}, allow_data_loss=True)
    cluster.gnt("instance modify --disk add:size=1M,name=data shown")
    with pytest.raises(muster.Refused) as raised:
        admin.apply(plan)
    assert (raised.value.reason, len(current(admin, "shown").disks)) == ("conflict", 3)


def test_conversions_and_moves_need_no_permission_to_lose_data(cluster, admin):
    create(admin, "moved", disk_template="file", disks=[{"size": "4M"}], node="node1", running=False)
    for edit in [{"node": "node2"}, {"disk_template": "mirror"}, {"disk_template": "file"}]:
        plan = admin.plan_instance({"name": "moved"} | edit)
        assert (plan.action, plan.restarts, plan.destroys_data) == ("update", False, False), plan.refusal
        admin.apply(plan)


def test_a_job_is_refused_if_it_would_change_more_than_its_plan(cluster, admin):
    create(admin, "bounded")
    admin.apply(admin.plan_network({"name": "bounded", "subnet": "203.0.113.0/24"}))
    for kind, plan, edit in [
        ("instance", admin.plan_instance, {"notes": "x"}),
        ("network", admin.plan_network, {"dns": ["192.0.2.53"]}),
    ]:
        described = {"name": "bounded", "tags": []} | edit
        planned = plan(described)
        cluster.gnt(f"{kind} add-tags bounded late")
        with pytest.raises(muster.Refused, match="would now change tags: plan again") as raised:
            admin.apply(planned)
        assert (raised.value.reason, list(raised.value.job.child_jobs)) == ("conflict", [])
        # A client that writes its own request is not limited.
        getattr(planned.submit.operation, f"{kind}_apply").ClearField("expected_changes")
        admin.apply(planned)
        assert plan(described).action == "none"


def test_a_nic_stays_isolated_if_a_team_deletes_its_keys(cluster, admin):
    with muster.connect(cluster.sockets, token_file=cluster.team("green")["MUSTER_TOKEN_FILE"]) as team:
        previous = {"nics": [{"mode": "user", "restrict": "true"}]}
        create(team, "green1", **previous)
        assert team.plan_instance({"name": "green1", "nics": [{}]}, previous=previous).action == "none"


def test_a_plan_warns_of_a_restart_that_a_failed_application_left_out(cluster, admin):
    create(admin, "unrestarted")
    described = {"name": "unrestarted", "memory": "96M"}
    with cluster.hook("instance-reboot-pre.d", '[ "$GANETI_DRY_RUN" = True ]'), pytest.raises(muster.Denied):
        admin.apply(admin.plan_instance(described, allow_restart=True))
    plan = admin.plan_instance(described, allow_restart=True)
    assert plan.action == "none" and "still runs with earlier values of be/maxmem" in str(plan.warnings)
    assert not admin.plan_instance({"name": "unrestarted", "vcpus": 1}).warnings
    cluster.gnt("instance reboot -t full unrestarted")
    wait_for("the end of the warning", lambda: not admin.plan_instance(described).warnings)


def test_a_team_shrinks_converts_reinstalls_and_renames_in_one_job(cluster, admin):
    token = cluster.team("blue", "--quota instances=1,memory=64M")["MUSTER_TOKEN_FILE"]
    with muster.connect(cluster.sockets, token_file=token) as team:
        uuid = create(team, "blue1", disk_template="file", notes="ours")
        described = {"name": "blue2", "memory": "32M", "disk_template": "mirror", "os": "debian13"}
        described["user_data"] = "#cloud-config\npassword: hunter2\n"
        plan = team.plan_instance(described, uuid=uuid, allow_restart=True, allow_data_loss=True)
        assert plan.restarts and plan.destroys_data
        job = team.apply(plan)
        after = team.plan_instance(described)
        assert (after.action, after.instance.uuid, after.instance.admin_up) == ("none", uuid, True)
        assert "hunter2" not in str([plan.differences, plan.steps, job, *map(team.job, job.child_jobs)])
    assert "hunter2" not in cluster.gnt("cluster audit")


def test_a_change_waits_for_a_backup_and_a_dead_node_changes_nothing(cluster, admin):
    create(admin, "saved", disk_template="file", node=next(it for it in cluster.nodes if it != cluster.master()))
    with cluster.held("instance-export-pre.d") as gate:
        backup = admin.submit(muster.v1.BackupExport(instance="saved", node="node1", no_shutdown=True))
        wait_for("the backup", gate.runs)
        job = admin.submit(admin.plan_instance({"name": "saved", "disks": [{"size": "2M"}]}).submit)
        gate.open()
        assert admin.wait(backup).ended_ms <= admin.wait(job).ended_ms
    before = current(admin, "saved")
    cluster.control(f"kill {before.primary}")
    try:
        wait_for("the node's silence", lambda: current(admin, "saved").status == "ERROR_nodedown")
        assert admin.plan_instance({"name": "saved", "running": True}).action == "none"
        with pytest.raises(muster.Refused) as raised:
            admin.apply(admin.plan_instance({"name": "saved", "notes": "x", "disks": [{"size": "3M"}]}))
        assert (raised.value.reason, raised.value.object_name) == ("node_unavailable", before.primary)
        assert current(admin, "saved").serial == before.serial
    finally:
        cluster.control(f"start {before.primary}")


def test_a_request_id_finds_its_job_after_a_new_plan(admin):
    create(admin, "repeated")
    described = {"name": "repeated", "notes": "once"}
    first = admin.submit(admin.plan_instance(described).submit, request_id="repeated-1")
    admin.wait(first)
    admin.apply(admin.plan_instance({"name": "repeated", "notes": "drifted"}))
    again = admin.submit(admin.plan_instance(described).submit, request_id="repeated-1")
    assert again == first
