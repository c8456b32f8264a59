"""The Python client against one master: credentials, plans, jobs, errors and the manual's examples."""

import gzip
import re
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import muster
import pytest
from muster import v1

from harness import TOP, code_block, run, wait_for
from relay import Relay


@pytest.fixture
def admin(cluster):
    with muster.connect(cluster.sockets) as client:
        yield client


@pytest.fixture
def shop(cluster):
    with member(cluster, "shop") as client:
        yield client


def member(cluster, project):
    env = cluster.team(project)
    return muster.connect(env["MUSTER_MASTER"], token_file=env["MUSTER_TOKEN_FILE"], ca=cluster.ca)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_files_are_read_as_editors_save_them(cluster, tmp_path, encoding):
    env = cluster.team("editors")
    for name, source in [("token", env["MUSTER_TOKEN_FILE"]), ("ca", cluster.ca)]:
        with open(source) as file:
            (tmp_path / name).write_bytes(("# for CI\n" + file.read()).replace("\n", " \r\n").encode(encoding))
    with muster.connect(env["MUSTER_MASTER"], token_file=tmp_path / "token", ca=tmp_path / "ca") as client:
        keys = "".join(f"ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI{letter * 43} {letter}\r\n" for letter in "AB")
        plan = client.plan_instance(guest("edited", disk_template="FILE", ssh_keys=["# two keys\n" + keys]))
        client.apply(plan)
        assert len(client.plan_instance({"name": "edited"}).instance.cloud_init.ssh_keys) == 2
        client.apply(client.plan_instance({"name": "edited"}, absent=True))


def guest(name, **fields):
    return {"name": name, "os": "none", "disks": [{"size": "1M"}], **fields}


def create(client, name, **fields):
    client.apply(client.plan_instance(guest(name, **fields)))
    return client.plan_instance({"name": name}).instance


@contextmanager
def refused(reason):
    with pytest.raises(muster.Refused) as caught:
        yield caught
    assert caught.value.reason == reason, caught.value


def test_the_manuals_examples_work_with_a_confined_token(cluster, package_dir):
    def example(text, exits=0):
        env = cluster.team("shop") | {"PYTHONPATH": package_dir}
        return run([sys.executable, "-c", code_block("automation/python.md", text)], env=env, exits=exits)

    cluster.add_image("debian13")
    with cluster.hook("instance-add-pre.d", "echo no ticket; exit 1"):
        assert example("plan_instance", exits=1).stderr == "50-guard on node1 says: no ticket\n"
    assert "done in job" in example("plan_instance").stdout
    assert example("plan_instance").stdout == "nothing to change\n"
    assert example("effect_details").stdout.endswith("['web']\n")
    assert "shutdown of web1 has succeeded" in example("client.submit").stdout
    wait_for("the event", lambda: "web1 ADMIN_down" in example("client.events").stdout)


def test_no_manual_installs_the_package_by_name():
    for page in [TOP / "README.md", *TOP.glob("docs/**/*.md")]:
        assert not re.search(r"pip.? (install|download|wheel).* [\"']?muster(?![\w/.-])", page.read_text()), page


def test_certificates_and_tokens_identify_the_caller(cluster, tmp_path):
    cluster.gnt(f"cluster client-cert sign --role reader --out {tmp_path} joe")
    address, files = cluster.address("node1"), {"cert": tmp_path / "joe.pem", "ca": cluster.ca}
    with muster.connect(address, key=tmp_path / "joe.key", **files) as joe, refused("permission_denied"):
        joe.plan_instance(guest("joes"))
    with pytest.raises(muster.UsageError, match="joe.pem"):
        muster.connect(address, key=cluster.ca, **files)
    with refused("unauthenticated"):
        muster.connect(cluster.sockets, token="muster_wrong")


def test_another_project_sees_and_changes_nothing(cluster, shop):
    instance = create(shop, "private")
    with member(cluster, "lab") as lab:
        assert lab.instances() == []
        assert lab.apply(lab.plan_instance({"name": "private"}, absent=True)) is None
        with refused("not_found"):
            lab.plan_instance({"name": "mine"}, uuid=instance.uuid)
        with refused("already_exists") as caught:
            create(lab, "private")
    assert (caught.value.object_kind, caught.value.object_name) == ("instance", "private")


def test_a_denial_has_each_node_script_and_output(cluster, admin):
    with cluster.hook("instance-add-pre.d", r"echo full; printf '\033[2J\377' >&2; exit 7"), pytest.raises(muster.Denied) as caught:
        admin.apply(admin.plan_instance(guest("denied", node="node2")), dry_run=True)
    expected = tuple(muster.Objection(node, "50-guard", "full\n\x1b[2J\ufffd") for node in ("node1", "node2"))
    assert caught.value.objections == expected
    assert "50-guard on node2: full\n  \\x1b[2J" in str(caught.value)


def test_preconditions_prevent_a_lost_update(cluster, shop):
    before = create(shop, "shared")
    plan = shop.plan_instance({"name": "shared", "notes": "mine"})
    shop.apply(shop.plan_instance({"name": "shared", "notes": "theirs"}))
    with refused("conflict"):
        shop.apply(plan, serial=before.serial)
    with refused("already_exists"):
        shop.apply(plan, serial=0)
    shop.apply(shop.plan_instance({"name": "renamed"}, uuid=before.uuid, allow_restart=True))
    create(shop, "shared")
    with refused("conflict"):
        shop.wait(shop.submit(v1.InstanceShutdown(instance="shared"), uuid=before.uuid))
    assert cluster.instances()["renamed"]["notes"] == "theirs"


def test_descriptions_survive_a_round_trip(cluster, admin):
    instance = create(admin, "large", disks=[{"size": "2T"}], memory=256, hv_params={"acpi": True}, tags=["a"])
    assert instance.disks[0].size_mib == 2 << 20
    current = muster.describe(admin.plan_instance({"name": "large"}).current_instance)
    assert admin.plan_instance(current).action == admin.plan_instance(current | {"tags": None}).action == "none"
    assert admin.plan_instance(current | {"tags": []}).action == "update"
    with refused("immutable"):
        admin.apply(admin.plan_instance(guest("large")))
    admin.apply(admin.plan_instance(current, absent=True))


def test_unchanged_plans_cost_one_call_each_on_any_thread(cluster, admin):
    create(admin, "same")
    with Relay(cluster) as relay, muster.connect(relay.socket) as client, ThreadPoolExecutor(4) as pool:
        assert not any(pool.map(lambda _: client.apply(client.plan_instance(guest("same"))), range(20)))
    assert relay.calls == ["GetCluster", *["PlanChange"] * 20]


def test_a_timeout_leaves_the_job_and_a_cancellation_is_an_error(cluster, shop):
    create(shop, "slow")
    with cluster.held("instance-shutdown-pre.d") as gate:
        job_id = shop.submit(v1.InstanceShutdown(instance="slow"))
        wait_for("the hook", gate.runs)
        with pytest.raises(muster.Timeout) as caught:
            shop.wait(job_id, timeout=0.1)
        assert shop.job(caught.value.job_id).phase == "pre-hooks"
        shop.cancel(job_id)
    with pytest.raises(muster.JobFailed, match="canceled"):
        shop.wait(job_id)


def test_images_keep_the_digest_of_their_source(admin, tmp_path):
    disk = bytes(1 << 20) + b"disk" * 1024 + bytes(2 << 20)
    for name, content in ("sparse", disk), ("packed", gzip.compress(disk)):
        (tmp_path / name).write_bytes(content)
        assert "partition table" in str(admin.warnings(admin.add_image(name, tmp_path / name)))
        [image] = [image for image in admin.images() if image.name == name]
        assert image.source_sha256 == muster.file_sha256(tmp_path / name)
        assert image.content.sha256 == muster.file_sha256(tmp_path / "sparse")
    with refused("already_exists"):
        admin.add_image("sparse", tmp_path / "packed")
    with pytest.raises(muster.Refused, match="0" * 64):
        admin.add_image("other", tmp_path / "packed", sha256="0" * 64)
    with pytest.raises(muster.UsageError, match="not a regular file"):
        admin.add_image("other", tmp_path, sha256="0" * 64)


def test_a_dead_master_is_named_and_its_clients_recover(cluster, admin):
    with cluster.dead_master(), pytest.raises(muster.Unreachable, match="master.sock"):
        muster.connect(cluster.sockets, timeout=0.2)
    assert admin.networks() == []


@pytest.mark.parametrize(
    "fields, message",
    [
        ({"memroy": 1}, "unknown field 'memroy'"),
        ({"tags": "web"}, "tags 'web': expected a list"),
        ({"disks": ["1G"]}, "disks[0] '1G': expected a mapping"),
        ({"vcpus": -1}, "vcpus -1"),
        ({"running": "no"}, "running 'no'"),
        ({"user_data": b"secret"}, "user_data of type bytes"),
        ({"memory": "lots"}, "lots"),
    ],
)
def test_a_bad_description_is_explained(admin, fields, message):
    with pytest.raises(muster.Error, match=re.escape(message)):
        admin.apply(admin.plan_instance(guest("bad", **fields)))


@pytest.mark.parametrize(
    "arguments, message",
    [
        ({"master": "node1"}, "invalid master 'node1'"),
        ({"master": ""}, "invalid master ''"),
        ({"token": ""}, "holds no API token"),
        ({"token_file": "missing"}, "cannot read token_file 'missing'"),
        ({"token_file": "muster_" + "a" * 43}, "not its content$"),
        ({"ca": "ca.pem"}, "require a master"),
        ({"timeout": 0}, "invalid timeout 0"),
    ],
)
def test_bad_settings_are_explained(arguments, message):
    with pytest.raises(muster.UsageError, match=message):
        muster.connect(**arguments)


def test_a_team_manages_its_security_groups(admin, shop):
    def apply(*rules):
        return shop.apply(shop.plan_security_group({"name": "shop.db", "rules": rules}))

    assert apply("in tcp/5432 from 198.51.100.0/24") and not apply("in tcp/5432 from 198.51.100.0/24")
    nic = {"mode": "routed", "ip": "203.0.113.5", "security_groups": "shop.db"}
    admin.apply(admin.plan_instance(guest("walled", project="shop", nics=[nic])))
    assert shop.explain_connection("198.51.100.1", "walled", "tcp/5432").passes
    assert apply("in tcp/22 from any")
    assert not shop.explain_connection("198.51.100.1", "walled", "tcp/5432").passes
    [group] = shop.security_groups(counters=True)
    assert ([it.text for it in group.rules], group.members[0].instance) == (["in tcp/22 from any"], "walled")
    admin.apply(admin.plan_instance({"name": "walled"}, absent=True, allow_data_loss=True))
    shop.apply(shop.plan_security_group({"name": "shop.db"}, absent=True))
    assert admin.security_groups() == []
