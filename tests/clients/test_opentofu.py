"""The provider with real OpenTofu, built and installed by the manual's commands."""

import json
import os
import signal
import subprocess
from collections import Counter
from contextlib import contextmanager, suppress

import muster
import pytest

from harness import LIMIT_S, PIP_OFFLINE, TOP, code_block, copy_checkout, environment, run, wait_for
from random_edits import Session
from relay import Lost, Relay

TOFU = TOP / "tests/.cache/opentofu/tofu"
GUEST = "muster_instance.web"
APPLY = "apply -auto-approve"
DESTROY = "destroy -auto-approve"
DENY = "echo frozen until Monday; exit 1"


def manual(text):
    return code_block("automation/opentofu.md", text)


class Workspace:
    """A directory with a configuration and its state."""

    def __init__(self, directory, env):
        self.dir, self.env = directory, env
        self.write(manual("required_providers"), "versions.tf")
        self("init")

    def __call__(self, line, exits=0):
        """Runs tofu, and returns its output without line breaks."""
        result = run([TOFU, *line.split()], env=self.env, cwd=self.dir, exits=exits)
        output = " ".join((result.stdout + result.stderr).split())
        assert not any(text in output for text in ("Traceback", "Plugin error", "bug in the provider")), output
        return output

    def shell(self, script):
        return run(script, env=self.env, cwd=self.dir).stdout

    def write(self, text, name="main.tf"):
        (self.dir / name).write_text(text)

    def guest(self, **arguments):
        arguments = {"name": "web1", "os": "none", "memory": "128M", "disks": [{"size": "16M"}]} | arguments
        self.write(json.dumps({"resource": {"muster_instance": {"web": arguments}}}), "guest.tf.json")

    def stored(self, kind="instance"):
        resources = json.loads((self.dir / "terraform.tfstate").read_text())["resources"]
        return [
            item for resource in resources if resource["type"] == f"muster_{kind}" for item in resource["instances"]
        ]

    def state(self, kind="instance"):
        [stored] = self.stored(kind)
        return stored["attributes"]

    def assert_empty_plan(self):
        assert "No changes" in self("plan -detailed-exitcode")


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    assert TOFU.exists(), "run tests/clients/opentofu.sh first"
    home = tmp_path_factory.mktemp("home")
    run(manual("build.sh"), env=PIP_OFFLINE | {"HOME": home}, cwd=copy_checkout(tmp_path_factory.mktemp("checkout")))
    return home


@pytest.fixture
def tofu(home, cluster, tmp_path, monkeypatch):
    for name in [name for name in os.environ if name.startswith(("TF_", "XDG_"))]:
        monkeypatch.delenv(name)
    env = {"HOME": home, "PATH": f"{TOFU.parent}:{os.environ['PATH']}", "TF_CLI_ARGS": "-no-color"}
    yield Workspace(tmp_path, cluster.env | env)
    for name in cluster.instances():
        cluster.gnt(f"instance modify -B protected=false {name}", exits=None)
        cluster.gnt(f"instance remove -f {name}")
    with muster.connect(cluster.sockets) as client:
        for network in client.networks():
            client.apply(client.plan_network({"name": network.name}, absent=True))
        for image in client.images():
            client.remove_image(image.name)


@contextmanager
def no_jobs(cluster):
    before = len(cluster.jobs())
    yield
    assert cluster.jobs()[before:] == []


@contextmanager
def held_apply(tofu, cluster):
    """Yields an apply whose job has added the instance, and the gate that lets the job go on."""
    with cluster.held("instance-add-post.d") as gate, (tofu.dir / "log").open("w") as log:
        options = {"env": environment(tofu.env), "cwd": tofu.dir, "stdout": log, "stderr": log}
        process = subprocess.Popen([TOFU, *APPLY.split()], start_new_session=True, **options)
        try:
            wait_for("the job", lambda: gate.runs() or process.poll() is not None)
            assert gate.runs(), (tofu.dir / "log").read_text()
            yield process, gate
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait(LIMIT_S)


def described(cluster, name="web1"):
    with muster.connect(cluster.sockets) as client:
        return muster.describe(client.plan_instance({"name": name}).current_instance)


def test_the_reason_comes_from_the_provider_block_or_the_environment(tofu, cluster):
    tofu.env |= {"MUSTER_REASON": "CHG-1"}
    tofu.guest()
    tofu(APPLY)
    assert cluster.jobs()[-1]["reason"] == "CHG-1"
    tofu.write('provider "muster" { reason = "CHG-2" }')
    tofu(DESTROY)
    assert cluster.jobs()[-1]["reason"] == "CHG-2"


def test_the_manuals_example_is_applied_grown_imported_and_destroyed(tofu, cluster):
    example = manual('resource "muster_image"')
    tofu.write(example)
    tofu.write("x" * 4096, "debian13.qcow2")
    assert 'address = "192.0.2.2"' in tofu.shell(manual("tofu apply plan"))
    created = tofu.state()["id"]
    with no_jobs(cluster):
        tofu.assert_empty_plan()

    tofu.write(example.replace('"10G"', '"12288M"').replace('= "lan"', '= "front"'))
    tofu.write("y" * 4096, "debian13.qcow2")
    output = tofu(APPLY)
    assert f"{GUEST} will be updated in-place" in output and "muster_image.debian must be replaced" in output
    assert (cluster.instances()["web1"]["uuid"], described(cluster)["disks"][0]["size"]) == (created, "12G")

    (tofu.dir / "terraform.tfstate").unlink()
    imports = [{"to": "muster_image.debian", "id": "debian13"}, {"to": "muster_network.lan", "id": "front"}]
    with no_jobs(cluster):
        tofu.shell(manual("tofu import"))
        tofu.write(json.dumps({"import": imports}), "imports.tf.json")
        # The change is the image's source.
        assert "2 imported, 0 added, 1 changed, 0 destroyed" in tofu(APPLY)

    (tofu.dir / "debian13.qcow2").unlink()
    assert "3 destroyed" in tofu(DESTROY)
    assert not cluster.instances() and not cluster.query("network list")
    assert "debian13" not in cluster.gnt("os list")


def test_drift_is_found_and_reverted(tofu, cluster):
    fixed = {"tags": ["web"], "memory": "1024M", "allow_restart": True, "running": False}
    tofu.guest(**fixed, hv_params={"cpu_type": "max", "use_localtime": "yes"})
    tofu(APPLY)
    created = tofu.state()["id"]
    cluster.gnt("instance add-tags web1 stray")
    cluster.gnt("instance modify -H cpu_type=qemu64,boot_order=network web1")
    cluster.gnt("instance rename web1 other")
    output = tofu(APPLY)
    assert all(text in output for text in ('- "stray"', '"qemu64" -> "max"', '"other" -> "web1"')), output
    assert not any(text in output for text in ("memory", "use_localtime", "boot_order")), output

    tofu.guest(**fixed, name="web2", hv_params={"use_localtime": "yes"})
    tofu(APPLY)
    guest = cluster.instances()["web2"]
    assert (guest["uuid"], guest["tags"]) == (created, ["web"])
    assert set(described(cluster, "web2")["hv_params"]) == {"use_localtime", "boot_order"}
    cluster.gnt("instance remove -f web2")
    assert "1 to add" in tofu("plan")


def test_a_failover_is_no_drift_unless_the_node_is_set(tofu, cluster):
    tofu.guest(disk_template="mirror")
    tofu(APPLY)
    node = tofu.state()["node"]
    cluster.gnt("instance failover -f web1")
    tofu.assert_empty_plan()
    tofu.guest(disk_template="mirror", node=node, allow_restart=True)
    assert f'-> "{node}"' in tofu("plan -detailed-exitcode", exits=2)


def test_a_plan_shows_a_guards_words(tofu, cluster):
    def assert_denied(directory, command):
        with cluster.hook(directory, DENY):
            assert "50-guard on node1: frozen until Monday" in tofu(command, exits=1)

    tofu.guest()
    assert_denied("instance-add-pre.d", "plan")
    assert not cluster.instances()
    tofu(APPLY)
    assert_denied("instance-remove-pre.d", "plan -destroy")
    tofu.guest(vcpus=2)
    assert_denied("instance-modify-pre.d", "plan")


def test_sigint_records_the_guest_untainted(tofu, cluster):
    tofu.guest()
    with held_apply(tofu, cluster) as (process, gate):
        os.killpg(process.pid, signal.SIGINT)
        wait_for("the interrupt", lambda: "Stopping operation" in (tofu.dir / "log").read_text())
        gate.open()
        process.wait(LIMIT_S)
    assert tofu.state()["id"] == cluster.instances()["web1"]["uuid"]
    tofu.assert_empty_plan()


def test_sigkill_creates_no_duplicate(tofu, cluster):
    tofu.guest()
    with held_apply(tofu, cluster) as (process, _):
        process.kill()
        # The provider exits by itself.
        wait_for("its exit", lambda: run(["pgrep", "-g", str(process.pid), "-r", "D,R,S"], exits=None).returncode == 1)
    created = cluster.instances()["web1"]["uuid"]
    assert "tofu import muster_instance.NAME web1" in tofu(APPLY, exits=1)
    tofu(f"import {GUEST} web1")
    tofu.assert_empty_plan()
    assert [guest["uuid"] for guest in cluster.instances().values()] == [created]


def test_a_protected_instance_is_not_destroyed(tofu, cluster):
    tofu.guest(protected=True)
    tofu(APPLY)
    for command in (DESTROY, f"plan -replace={GUEST}"):
        assert "is protected" in tofu(command, exits=1)
    assert tofu.state()["id"] == cluster.instances()["web1"]["uuid"]


def test_an_instance_is_replaced_only_on_request(tofu):
    tofu.guest()
    tofu(APPLY)
    first = tofu.state()["id"]
    tofu(f"{APPLY} -replace={GUEST}")
    second = tofu.state()["id"]
    tofu.guest(disks=[{"size": "8M"}])
    assert "tofu taint" in tofu("plan", exits=1)
    tofu(f"taint {GUEST}")
    tofu.guest(memory="lots")
    assert "memory is not valid" in tofu("plan", exits=1)
    tofu.guest(disks=[{"size": "8M"}])
    assert "Destroys data: instance web1" in tofu(APPLY)
    assert len({first, second, tofu.state()["id"]}) == 3


def test_a_saved_plan_destroys_no_more_than_it_showed(tofu, cluster):
    root, data = {"name": "root", "size": "16M"}, {"name": "data", "size": "16M"}
    tofu.guest(disks=[root, data])
    tofu(APPLY)
    tofu.guest(disks=[root], vcpus=2, allow_data_loss=True, allow_restart=True)
    output = tofu("plan -out=plan")
    assert "Destroys data: instance web1" in output and "Stops or restarts a guest: instance web1" in output
    cluster.gnt("instance modify --disk add:size=16M,name=new web1")
    assert "Make a new plan" in tofu("apply plan", exits=1)
    assert len(described(cluster)["disks"]) == 3

    tofu("plan -destroy -out=plan")
    cluster.gnt("instance remove -f web1")
    cluster.gnt("instance add -o none -s 16M web1")
    tofu("apply plan")
    assert "web1" in cluster.instances() and not tofu.stored()


def test_an_ignored_os_is_not_installed(tofu, cluster):
    for image in ("old", "new"):
        cluster.add_image(image)
    fixed = {"allow_restart": True, "allow_data_loss": True, "lifecycle": {"ignore_changes": ["os"]}}
    tofu.guest(**fixed, os="old", notes="one")
    tofu(APPLY)
    [volume] = cluster.query("instance list -o disk.volumes web1")[0]["disk.volumes"]
    [disk] = cluster.dir.glob(f"node*/storage/{volume}*")
    with disk.open("r+b") as file:
        file.write(b"my data")
    for notes, permissions in [("two", {}), ("three", {"allow_restart": False, "allow_data_loss": False})]:
        tofu.guest(**fixed | permissions, os="new", notes=notes)
        tofu("plan -out=plan")
        tofu("apply plan")
        assert (described(cluster)["os"], described(cluster)["notes"]) == ("old", notes)
        assert disk.read_bytes().startswith(b"my data")
        tofu.assert_empty_plan()


@pytest.mark.parametrize("ignored", [["disks", "tags", "running", 'hv_params["cpu_type"]'], "all"])
def test_ignored_arguments_keep_their_outside_changes(tofu, cluster, ignored):
    fixed = {
        "disks": [{"name": "root", "size": "16M"}],
        "tags": ["web"],
        "running": False,
        "hv_params": {"cpu_type": "max"},
        "allow_restart": True,
        "allow_data_loss": True,
        "lifecycle": {"ignore_changes": ignored},
    }
    tofu.guest(**fixed, notes="one")
    tofu(APPLY)
    cluster.gnt("instance modify --disk add:size=16M,name=data -H cpu_type=qemu64 web1")
    cluster.gnt("instance add-tags web1 before")
    cluster.gnt("instance start web1")
    tofu.guest(**fixed, notes="two")
    tofu("plan -out=plan")
    cluster.gnt("instance add-tags web1 after")
    expected = described(cluster) | {"notes": "one" if ignored == "all" else "two"}
    tofu("apply plan")
    assert described(cluster) == expected


def test_a_saved_plan_restarts_no_guest_that_it_saw_stopped(tofu, cluster):
    tofu.guest(allow_restart=True)
    tofu(APPLY)
    cluster.gnt("instance shutdown web1")
    tofu.guest(allow_restart=True, hv_params={"cpu_type": "max"})
    assert "Stops or restarts" not in tofu("plan -out=plan")
    cluster.gnt("instance start web1")
    assert "Make a new plan" in tofu("apply plan", exits=1)
    assert "Stops or restarts a guest: instance web1" in tofu(APPLY)


def devices(cluster, field):
    with muster.connect(cluster.sockets) as client:
        return list(getattr(client.plan_instance({"name": "web1"}).instance, field))


def test_dropping_the_first_nic_keeps_the_second(tofu, cluster):
    for name, subnet in [("one", "198.51.100.0/24"), ("two", "203.0.113.0/24")]:
        cluster.gnt(f"network add --network {subnet} {name}")
        cluster.gnt(f"network connect -N mode=bridged,link=br9 {name} default")
    nics = [{"link": "br0", "vlan": "10", "ip": "192.0.2.5"}, {"link": "br1"}]
    nics += [{"network": name, "ip": "pool"} for name in ("one", "two")]
    tofu.guest(nics=nics)
    tofu(APPLY)
    before = described(cluster)["nics"]
    tofu.guest(nics=nics[1::2])
    tofu(APPLY)
    assert described(cluster)["nics"] == before[1::2]
    tofu.assert_empty_plan()


def test_one_of_two_equal_nics_is_dropped_only_by_name(tofu, cluster):
    cluster.gnt("network add --network 198.51.100.0/24 lan")
    cluster.gnt("network connect -N mode=bridged,link=br9 lan default")
    nic = {"network": "lan", "ip": "pool"}
    tofu.guest(nics=[nic, nic])
    tofu(APPLY)
    second = described(cluster)["nics"][1]
    tofu.guest(nics=[nic])
    assert "first give every NIC a name" in tofu("plan", exits=1)
    for names in (["a", "b"], ["b"]):
        tofu.guest(nics=[nic | {"name": name} for name in names])
        tofu(APPLY)
    assert described(cluster)["nics"] == [second | {"name": "b"}]


def test_a_disk_is_inserted_between_two_others(tofu, cluster):
    tofu.guest(disks=[{"size": "8M"}, {"size": "16M"}])
    tofu(APPLY)
    before = [(disk.uuid, disk.size_mib) for disk in devices(cluster, "disks")]
    tofu.guest(disks=[{"size": "8M"}, {"size": "32M"}, {"size": "16M"}])
    tofu(APPLY)
    assert [(disk.uuid, disk.size_mib) for disk in devices(cluster, "disks")][::2] == before


def test_deleted_keys_and_user_data_return_to_their_defaults(tofu, cluster):
    kept = {"link": "br0", "mac": "aa:00:00:12:34:56"}
    nic = kept | {"mode": "bridged", "vlan": "10", "ip": "192.0.2.5", "name": "front"}
    tofu.guest(nics=[nic], user_data="#cloud-config\n", disks=[{"size": "16M", "name": "root"}])
    tofu(APPLY)
    tofu.guest(nics=[{"link": "br0"}])
    assert "only leave the state: mac." in tofu(APPLY)
    assert described(cluster)["nics"] == [kept | {"mode": "bridged"}]
    assert "name" not in described(cluster)["disks"][0]
    with muster.connect(cluster.sockets) as client:
        assert client.plan_instance({"name": "web1", "user_data": ""}).action == "none"
    tofu.assert_empty_plan()


def test_keys_that_were_never_configured_are_not_reset(tofu, cluster):
    cluster.gnt("instance add -o none -t file --disk 0:size=16M,iops_limit=50 --net 0:link=br0,vlan=10 web1")
    tofu.guest(nics=[{"link": "br1"}], disks=[{"size": "20M"}])
    tofu(f"import {GUEST} web1")
    assert "only leave the state: mac, mode, vlan." in tofu(APPLY)
    for drift in ("--net 0:link=br2,ip=192.0.2.5", "--net add:link=br3"):
        cluster.gnt(f"instance modify {drift} web1")
        tofu(APPLY)
    [nic] = described(cluster)["nics"]
    assert (nic["link"], nic["vlan"], nic["ip"]) == ("br1", ".10", "192.0.2.5")


def test_a_saved_plan_reverts_no_later_drift(tofu, cluster):
    tofu.guest(tags=["a"], nics=[{"link": "br0"}], hv_params={"cpu_type": "max", "boot_order": "disk"})
    tofu(APPLY)
    nics = [{"link": "br1"}, {"link": "br0"}]
    tofu.guest(tags=["b"], nics=nics, hv_params={"cpu_type": "max", "boot_order": "network"})
    for drift, path in [("add-tags web1 late", "tags"), ("modify --net add:link=br5 web1", "nics[1]")]:
        tofu("plan -out=plan")
        cluster.gnt(f"instance {drift}")
        before = described(cluster)
        output = tofu("apply plan", exits=1)
        assert f"outside change of {path}" in output and "Make a new plan" in output
        assert described(cluster) == before
    tofu("plan -out=plan")
    cluster.gnt("instance modify -H cpu_type=qemu64 web1")
    tofu("apply plan")
    assert described(cluster)["hv_params"] == {"cpu_type": "qemu64", "boot_order": "network"}


def test_a_saved_plan_reverts_no_drift_of_a_shifted_nic(tofu, cluster):
    first, second = {"link": "br1", "vlan": "10"}, {"link": "br2", "vlan": "20"}
    tofu.guest(nics=[first, second])
    tofu(APPLY)
    tofu.guest(nics=[{"link": "br0"}, first, second])
    tofu("plan -out=plan")
    # The plan has this VLAN at the same index, but for another NIC.
    cluster.gnt("instance modify --net 1:vlan=10 web1")
    assert "outside change of nics[1].vlan" in tofu("apply plan", exits=1)


def test_a_change_that_contradicts_an_unchanged_argument_is_refused(tofu, cluster):
    tofu.guest(hv_params={"windows": "false", "use_localtime": "false"})
    tofu(APPLY)
    tofu.guest(hv_params={"use_localtime": "false"})
    assert "use_localtime is given twice" in tofu("plan", exits=1)


def test_an_ignored_map_is_still_refreshed_after_its_deletion(tofu, cluster):
    tofu.guest(hv_params={"cpu_type": "max"})
    tofu(APPLY)
    tofu.guest(notes="x", lifecycle={"ignore_changes": ["hv_params"]})
    tofu(APPLY)
    cluster.gnt("instance modify -H cpu_type=qemu64 web1")
    tofu.guest()
    assert '"qemu64"' in tofu(APPLY)
    assert not described(cluster).get("hv_params")


def test_create_before_destroy_under_one_name_keeps_the_old_object(tofu, cluster):
    lifecycle = {"create_before_destroy": True}
    image = {"name": "base", "source": "base.raw", "lifecycle": lifecycle}
    tofu.write(json.dumps({"resource": {"muster_image": {"base": image}}}), "image.tf.json")
    tofu.write("x" * 4096, "base.raw")
    tofu.guest(lifecycle=lifecycle)
    tofu(APPLY)
    before = [tofu.state(kind)["id"] for kind in ("instance", "image")]
    output = tofu(f"{APPLY} -replace={GUEST} -replace=muster_image.base", exits=1)
    assert "remove create_before_destroy" in output
    assert [tofu.state(kind)["id"] for kind in ("instance", "image")] == before
    tofu.assert_empty_plan()
    tofu(f"taint {GUEST}")
    tofu(APPLY, exits=1)
    assert [stored.get("deposed") for stored in tofu.stored()] == [None]
    tofu.guest(lifecycle=lifecycle, name="web2")
    tofu(APPLY)
    assert list(cluster.instances()) == ["web2"] and tofu.state()["id"] != before[0]


def test_a_replacement_under_a_taken_name_destroys_nothing(tofu, cluster):
    tofu.guest()
    tofu(APPLY)
    cluster.gnt("instance add -o none -s 16M web2")
    tofu.guest(name="web2")
    tofu(f"{APPLY} -replace={GUEST}", exits=1)
    assert sorted(cluster.instances()) == ["web1", "web2"]

    cluster.add_image("taken")
    tofu.guest()
    tofu.write("x" * 4096, "base.raw")
    for name, exits in [("base", 0), ("taken", 1)]:
        tofu.write(f'resource "muster_image" "base" {{\nname = "{name}"\nsource = "base.raw"\n}}')
        output = tofu(APPLY, exits=exits)
    assert "already exists" in output and "base" in cluster.gnt("os list")


def test_a_deposed_instance_is_imported_again(tofu, cluster):
    tofu.guest()
    tofu(APPLY)
    state = json.loads((tofu.dir / "terraform.tfstate").read_text())
    state["resources"][0]["instances"][0] |= {"deposed": "0badcafe", "create_before_destroy": True}
    tofu.write(json.dumps(state), "terraform.tfstate")
    created = cluster.instances()["web1"]["uuid"]
    tofu(APPLY, exits=1)
    tofu(f"state rm {GUEST}")
    tofu(f"import {GUEST} web1")
    tofu.assert_empty_plan()
    assert tofu.state()["id"] == created


def test_a_full_cluster_is_destroyed(tofu, cluster):
    free = max(node["mfree"] for node in cluster.query("node list -o mfree"))
    tofu.guest(count=len(cluster.nodes) + 1, name="web${count.index}", memory=f"{free * 2 // 3}M")
    assert "no node has room" in tofu(APPLY, exits=1)
    assert cluster.instances()
    assert "no node has room" in tofu("plan")
    tofu(DESTROY)
    assert not cluster.instances() and not tofu.stored()


def test_a_project_at_its_quota_is_destroyed_without_a_refresh(tofu, cluster):
    team = cluster.team("tight", "--quota instances=1")
    block = {"master": team["MUSTER_MASTER"], "ca": team["MUSTER_CA"], "token_file": team["MUSTER_TOKEN_FILE"]}
    tofu.write(json.dumps({"provider": {"muster": block}}), "provider.tf.json")
    tofu.guest(count=2, name="web${count.index}")
    tofu(f"{APPLY} -parallelism=1", exits=1)
    [name] = cluster.instances()
    assert "add -refresh=false" in tofu(DESTROY, exits=1)
    cluster.gnt(f"instance add-tags {name} late")
    tofu.shell(manual("-refresh-only").replace("\n", " -auto-approve\n"))
    assert not cluster.instances()


def test_random_edits_change_only_what_their_plans_showed(tofu, cluster, capsys):
    seed = int(os.environ.get("MUSTER_SEED", "0"))
    with capsys.disabled():
        print(f"seed {seed}")
    for image in ("first", "second"):
        cluster.add_image(image)
    applies = 30 if os.environ.get("MUSTER_TEST_LONG") == "1" else 6
    with muster.connect(cluster.sockets) as client:
        session = Session(tofu, cluster, client, seed)
        while session.outcomes["applies"] < applies:
            assert session.outcomes.total() < 10 * applies, f"nearly everything is refused: {session.outcomes}"
            session.round()
    with capsys.disabled():
        print(dict(session.outcomes))


def test_a_failed_update_is_not_recorded_as_reached(tofu, cluster):
    tofu.guest()
    tofu(APPLY)
    tofu.guest(memory="256M")
    with cluster.hook("instance-modify-pre.d", f'[ "$GANETI_DRY_RUN" != True ] || exit 0; {DENY}'):
        output = tofu(APPLY, exits=1)
    assert "Modifying..." in output and "frozen until Monday" in output
    assert tofu.state()["memory"] == "128M"
    assert '"128M" -> "256M"' in tofu("plan")
    tofu(APPLY)
    assert "still runs with earlier values of be/maxmem" in tofu("plan -detailed-exitcode")


def test_a_half_created_network_is_tainted(tofu, cluster):
    network = {"name": "half", "subnet": "198.51.100.0/24", "connections": [{"group": "default", "link": "br0"}]}
    tofu.write(json.dumps({"resource": {"muster_network": {"half": network}}}), "main.tf.json")
    guard = f'[ "$GANETI_OP_ID:$GANETI_DRY_RUN" = OP_NETWORK_CONNECT: ] || exit 0; {DENY}'
    with cluster.hook("global-pre.d", guard):
        assert "tofu untaint" in tofu(APPLY, exits=1)
    assert [stored["status"] for stored in tofu.stored("network")] == ["tainted"]
    tofu(DESTROY)
    assert not cluster.query("network list")


def test_a_confined_token_manages_its_project(tofu, cluster):
    def use_team(project):
        team = cluster.team(project)
        block = manual('provider "muster"').replace("192.0.2.11:1810,192.0.2.12:1810", team["MUSTER_MASTER"])
        tofu.write(block.replace("ca.pem", team["MUSTER_CA"]).replace("ci.token", team["MUSTER_TOKEN_FILE"]))

    use_team("shop")
    tofu.write('resource "terraform_data" "later" {}', "later.tf")
    tofu.write("#cloud-config\npassword: hunter2\n", "user-data")
    tofu.guest(user_data='${file("user-data")}', notes="by ${terraform_data.later.id}")
    output = tofu(APPLY)
    assert "Not known yet: notes" in output and "hunter2" not in output
    assert tofu.state()["project"] == "shop"
    tofu.assert_empty_plan()
    use_team("blog")
    assert "there is no instance" in tofu(f"import -state=other.tfstate {GUEST} web1", exits=1)
    use_team("shop")
    tofu(DESTROY)
    assert not cluster.instances()


def test_a_dead_master_leaves_the_state_alone(tofu, cluster):
    tofu.guest(disks=[{"size": "2T"}])
    tofu(APPLY)
    tofu.write('provider "muster" { timeout = 0.3 }')
    with cluster.dead_master():
        assert "Cannot connect" in tofu(APPLY, exits=1)
    assert tofu.state()["id"] == cluster.instances()["web1"]["uuid"]


def test_a_guest_is_kept_if_it_cannot_be_read(tofu, cluster):
    def lose_once_created(method, response):
        if method == "PlanChange" and muster.v1.ChangePlan.FromString(response).HasField("instance"):
            raise Lost
        return response

    tofu.guest()
    tofu.write('provider "muster" { timeout = 3 }')
    with Relay(cluster, lose_once_created) as relay:
        tofu.env["MUSTER_SOCKET"] = relay.socket
        assert "Outputs are missing" in tofu(APPLY)
        assert "Cannot read instance web1" in tofu(APPLY, exits=1)
    tofu.env |= cluster.env
    tofu.assert_empty_plan()


def test_an_unchanged_plan_makes_one_call_per_instance(tofu, cluster):
    count = 200 if os.environ.get("MUSTER_TEST_LONG") == "1" else 5
    cluster.gnt("cluster modify --ipolicy-vcpu-ratio 100")
    tofu.guest(count=count, name="web${count.index}")
    tofu(APPLY)
    with Relay(cluster) as relay, no_jobs(cluster):
        tofu.env["MUSTER_SOCKET"] = relay.socket
        tofu.assert_empty_plan()
    assert Counter(relay.calls) == {"GetCluster": 1, "PlanChange": count}


def test_the_manuals_advice_replaces_a_security_group_that_is_in_use(tofu, cluster):
    def groups(name, ports):
        tofu.write(f"""
            resource "muster_security_group" "web" {{
              name  = "{name}"
              rules = ["out any to any", "in tcp/{ports} from any"]
              lifecycle {{ create_before_destroy = true }}
            }}
            resource "muster_network" "lan" {{
              name            = "lan"
              subnet          = "192.0.2.0/24"
              security_groups = [muster_security_group.web.name]
            }}""")
        tofu(APPLY)
        tofu.assert_empty_plan()
        return [(it["name"], it["networks"]) for it in cluster.query("firewall list")]

    nic = {"mode": "routed", "ip": "203.0.113.5", "security_groups": "${muster_security_group.web.name}"}
    tofu.guest(nics=[nic], allow_data_loss=True)
    assert groups("web", "443,80") == groups("web", "22") == [("web", ["lan"])]
    cluster.gnt("firewall modify --add-rule 'in icmp from any' web")
    assert '"in icmp from any"' in tofu("plan -detailed-exitcode", exits=2)
    assert groups("front", "22") == [("front", ["lan"])]
    tofu(DESTROY)
    assert cluster.query("firewall list") == []
