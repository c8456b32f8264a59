"""The master's reasons, redirects and preconditions."""

from pathlib import Path

import grpc
import muster
import pytest
from muster import v1

from harness import wait_for

MASTERS = 3


@pytest.fixture(scope="module")
def admin(cluster):
    cluster.gnt("instance add -t file -s 1M -m 64M -n node2 -o none -B protected=true web1")
    cluster.gnt("network add --network 10.1.0.0/24 lan")
    with muster.connect(cluster.sockets) as client:
        yield client


@pytest.fixture(scope="module")
def team(cluster):
    token = cluster.team("blue", "--quota memory=64M")["MUSTER_TOKEN_FILE"]
    with muster.connect(cluster.sockets, token_file=token) as client:
        yield client


def cause(client, operation, **options):
    with pytest.raises(muster.Refused) as raised:
        client.wait(client.submit(operation, **options))
    error = raised.value
    assert error.job is None or error.job.error.kind == v1.ERROR_KIND_REFUSED
    return f"{error.reason} {error.object_kind} {error.object_name}".strip()


def add(**fields):
    return v1.InstanceAdd(**{"name": "new1", "disk_template": "file", "disk_size_mib": 1, "os": "none"} | fields)


@pytest.mark.parametrize(
    ("operation", "expected"),
    [
        (add(name="web1"), "already_exists instance web1"),
        (add(memory_mib=1 << 20), "no_capacity instance new1"),
        (add(network="wan"), "not_found network wan"),
        (add(os="plan9"), "not_found image plan9"),
        (add(pool="san"), "not_found storage_pool san"),
        (add(project="red"), "not_found project red"),
        (add(name="a b"), "invalid_argument"),
        (v1.InstanceStart(instance="web7"), "not_found instance web7"),
        (v1.InstanceRemove(instance="web1"), "protected instance web1"),
        (v1.InstanceRename(instance="web1", new_name="web2"), "wrong_state instance web1"),
        (v1.NodeRemove(name="node2"), "in_use node node2"),
        (v1.ProjectAdd(name="default"), "already_exists project default"),
    ],
)
def test_a_refusal_has_a_reason_and_an_object(admin, operation, expected):
    assert cause(admin, operation) == expected


def test_a_team_learns_nothing_from_reasons_or_preconditions(admin, team):
    assert cause(team, v1.InstanceStart(instance="web1")) == "not_found instance web1"
    assert cause(team, add(memory_mib=128)) == "quota_exceeded project blue"
    assert cause(team, v1.NetworkRemove(name="lan")) == "permission_denied network lan"
    # That a name is taken is no secret, but its serial number is.
    for serial in (1, 2, 99):
        with pytest.raises(muster.Refused, match="instance web1 already exists$"):
            team.wait(team.submit(add(name="web1"), serial=serial))


def test_a_projects_list_has_one_reason_for_every_caller(cluster, admin, team):
    expected = "policy_violation project blue"
    cluster.gnt("network connect lan -N mode=bridged,link=br0 default")
    assert cause(admin, add(project="blue", memory_mib=64, network="lan")) == expected
    cluster.gnt("network disconnect lan default")
    for network in ("lan", "missing"):
        assert cause(team, add(network=network)) == expected
        why = team.plan_instance({"name": "new1", "os": "none", "nics": [{"network": network}]}).refusal.cause
        assert f"{why.reason} {why.object_kind} {why.object_name}" == expected


def test_a_redirect_has_the_master_as_data_beside_the_old_metadata(cluster):
    master = cluster.master()
    standby = next(node for node in cluster.daemons if node != master)
    token = Path(cluster.team("green")["MUSTER_TOKEN_FILE"]).read_text().strip()
    options = [("grpc.ssl_target_name_override", "muster-master"), ("grpc.enable_http_proxy", 0)]
    credentials = grpc.ssl_channel_credentials(cluster.ca.read_bytes())
    with grpc.secure_channel(cluster.address(standby), credentials, options) as channel:
        call = channel.unary_unary("/muster.v1.QueryService/GetCluster")
        with pytest.raises(grpc.RpcError) as raised:
            call(b"", timeout=60, metadata=[("authorization", f"Bearer {token}")])
    assert raised.value.code() == grpc.StatusCode.FAILED_PRECONDITION
    assert {key: value for key, value in raised.value.trailing_metadata() if key.startswith("muster-")} == {
        "muster-reason": "not_master",
        "muster-master": f"{master} ({cluster.address(master)})",
        "muster-master-node": master,
        "muster-master-address": cluster.address(master),
    }


@pytest.mark.parametrize("is_workflow", [False, True])
def test_of_two_changes_with_one_serial_number_only_one_succeeds(cluster, admin, is_workflow):
    [before] = admin.instances()
    first = v1.InstanceModify(instance="web1", notes=f"first {before.serial}")
    if is_workflow:
        first = v1.InstanceApply(description=v1.InstanceDescription(name="web1", notes=first.notes))
    # The second job gets the lock between a workflow's parent and its child.
    with cluster.held("global-pre.d") as gate:
        jobs = [admin.submit(first, serial=before.serial)]
        wait_for("the hook", gate.runs)
        jobs.append(admin.submit(v1.InstanceModify(instance="web1", notes="second"), serial=before.serial))
        gate.open()
        ends = [list(admin.follow(job))[-1].done for job in jobs]
    assert sorted(job.error.cause.reason for job in ends) == ["", "conflict"]
    assert admin.instances()[0].serial == before.serial + 1


def test_a_precondition_covers_networks_and_namesakes(cluster, admin):
    [old] = admin.networks()
    cluster.gnt("network add-tags lan a")
    change = v1.NetworkModify(name="lan", gateway="10.1.0.1")
    assert cause(admin, change, serial=old.serial) == "conflict network lan"
    admin.wait(admin.submit(change, serial=old.serial + 1))
    cluster.gnt("network remove lan")
    cluster.gnt("network add --network 10.1.0.0/24 lan")
    assert cause(admin, change, serial=1, uuid=old.uuid) == "conflict network lan"
    assert cause(admin, v1.NodeModify(name="node3", drained=True), serial=1) == "invalid_argument"
