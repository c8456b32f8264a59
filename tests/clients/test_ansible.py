"""The collection's modules, run by ansible-core."""

import json
import runpy
from pathlib import Path

import pytest

from ansible_harness import Controller
from harness import code_block


@pytest.fixture(scope="module")
def ansible(tmp_path_factory):
    return Controller(tmp_path_factory.mktemp("controller"))


def guest(name, **options):
    return "instance", {"name": name, "os": "none", "disks": [{"size": "1M"}], **options}


def outcomes(results):
    return [it.get("reason", it["msg"]) if it["failed"] else "changed" if it["changed"] else "ok" for it in results]


def test_the_manuals_playbooks_converge_and_check_mode_shows_a_denial(cluster, ansible):
    def converges(command, env):
        assert "changed=0" not in ansible.run(command, env).stdout
        jobs = len(cluster.jobs())
        assert "changed: " not in ansible.run(command, env).stdout
        assert len(cluster.jobs()) == jobs

    def disk_sizes():
        return [cluster.instances()[name]["disk.sizes"] for name in ("web1", "web2")]

    cluster.gnt("user add boss --no-password")
    cluster.gnt("grant add --user boss --role admin")
    (ansible.home / "admin.token").write_text(cluster.gnt("token add boss ci"))
    (ansible.home / "debian-13-genericcloud-amd64.qcow2").write_bytes(b"disk" * 1024)
    shop = cluster.team("shop")
    converges("ansible-playbook site.yml", shop)
    assert {job["reason"] for job in cluster.jobs() if job["op_id"] == "OP_OS_ADD"} == {"site setup"}
    cluster.gnt("project modify shop --networks shop-lan")
    converges(code_block("automation/ansible.md", "playbook guests.yml\n"), shop)

    cluster.gnt("cluster modify --hooks-version 2")
    check = code_block("automation/ansible.md", "--check")
    with cluster.hook("disk-grow-pre.d", "echo ask the storage team; exit 1"):
        assert "50-guard on node1: ask the storage team" in ansible.run(check, shop, exits=2).stdout
    diff = ansible.run(check, shop).stdout
    assert '-    "disks[0].size": "4G"' in diff and '+    "disks[0].size": "8G"' in diff
    assert disk_sizes() == [[4096]] * 2
    ansible.run("ansible-playbook guests.yml -e disk_size=8G", shop)
    assert disk_sizes() == [[8192]] * 2


def test_check_mode_changes_nothing(cluster, ansible):
    def state():
        return [cluster.gnt(f"{noun} list -o name") for noun in ("instance", "instance snapshot", "network", "os")]

    cluster.gnt("instance add -t file -s 1M -o none kept")
    cluster.add_image("kept")
    before = state()
    results = ansible.play(
        cluster.env,
        guest("unborn"),
        guest("kept", state="absent"),
        ("snapshot", {"instance": "kept", "name": "unborn"}),
        ("network", {"name": "unborn", "subnet": "203.0.113.0/24"}),
        ("image", {"name": "unborn", "src": str(cluster.dir / "image.raw")}),
        ("image", {"name": "kept", "state": "absent"}),
        flags="--check --diff",
    )
    assert outcomes(results) == ["changed"] * 6
    assert all(result["diff"]["before"] != result["diff"]["after"] for result in results)
    assert state() == before


def test_instances_keep_their_data_and_secrets(cluster, ansible):
    shop = cluster.team("shop")
    token = Path(shop["MUSTER_TOKEN_FILE"]).read_text().strip()
    disks = [{"name": "root", "size": "1M"}, {"name": "data", "size": "1M"}]
    results = ansible.play(
        shop,
        guest("db", disks=disks, running=False, protected=True, user_data="#cloud-config\nx: hunter2", token=token),
        guest("db", state="absent"),
        guest("db", disks=disks, protected=False),
        guest("db", disks=disks[:1]),
        guest("db", disks=disks[:1], allow_data_loss=True),
        guest("db", state="absent"),
        guest("db", state="absent"),
        flags="--diff -vvv",
    )
    assert outcomes(results) == ["changed", "protected", "changed", "data_loss", "changed", "changed", "ok"]
    assert results[0]["instance"]["project"] == "shop" and "instance" not in results[5]
    assert token not in ansible.output and "hunter2" not in ansible.output


def test_snapshots_need_the_full_name_and_the_right_project(cluster, ansible):
    shop, lab = cluster.team("shop"), cluster.team("lab")
    cluster.gnt("instance add -t file -s 1M -o none --no-start -B protected=true --project shop app")
    cluster.gnt("instance rename app app.example.org")
    full, short = ({"instance": name, "name": "first"} for name in ("app.example.org", "app"))
    absent = {"state": "absent"}
    steps = [
        (short, "not_found"),
        (full, "changed"),
        (short | absent, "ok"),
        (full | absent | {"token_file": lab["MUSTER_TOKEN_FILE"]}, "ok"),
        (full, "ok"),
        (full | absent, "changed"),
        (full | absent, "ok"),
    ]
    results = ansible.play(shop, *(("snapshot", options) for options, _ in steps))
    assert outcomes(results) == [outcome for _, outcome in steps]


def test_images_and_networks_are_removed_but_never_replaced(cluster, ansible):
    cluster.add_image("old")
    cluster.gnt("network add --network 192.0.2.0/24 old")
    absent = {"name": "old", "state": "absent"}
    steps = [
        (("image", {"name": "old", "src": "site.yml"}), "already_exists"),
        (("image", absent), "changed"),
        (("image", {"name": "old"}), "not_found"),
        (("network", {"name": "old", "subnet": "192.0.2.0/25"}), "immutable"),
        (("network", absent | {"token_file": cluster.team("shop")["MUSTER_TOKEN_FILE"]}), "permission_denied"),
        (("network", absent), "changed"),
    ]
    assert outcomes(ansible.play(cluster.env, *(task for task, _ in steps))) == [outcome for _, outcome in steps]


def test_a_partly_applied_change_fails_as_changed(cluster, ansible):
    cluster.gnt("instance add -t file -s 1M -o none --no-start half")
    with cluster.hook("instance-start-pre.d", '[ "$GANETI_DRY_RUN" = True ] || { echo too late; exit 1; }'):
        results = ansible.play(cluster.env, *[guest("half", vcpus=2, running=True)] * 2)
    assert [(result["failed"], result["changed"]) for result in results] == [(True, True), (True, False)]
    assert results[0]["objections"][0] == {"node": "node1", "script": "50-guard", "output": "too late"}


def test_a_dead_master_fails_the_task(cluster, ansible):
    with cluster.dead_master():
        [outcome] = outcomes(ansible.play(cluster.env, guest("gone", state="absent", connect_timeout=0.2)))
    assert outcome.startswith(f"cannot reach the master: {cluster.sockets[0]}")


def test_ansible_doc_matches_the_options(ansible, monkeypatch):
    def essentials(options):
        keys = "type", "elements", "default", "choices", "required"
        return {name: [option.get(key) for key in keys] for name, option in options.items()}

    monkeypatch.syspath_prepend(ansible.home / "ansible/collections")
    plugins, names = "ansible_collections.muster.cluster.plugins", ["image", "instance", "network", "security_group", "snapshot"]
    docs = json.loads(ansible.run(["ansible-doc", "--json", *(f"muster.cluster.{name}" for name in names)], {}).stdout)
    common = runpy.run_module(f"{plugins}.module_utils.task")["COMMON_OPTIONS"]
    for name in names:
        options = common | runpy.run_module(f"{plugins}.modules.{name}")["OPTIONS"]
        assert essentials(docs[f"muster.cluster.{name}"]["doc"]["options"]) == essentials(options)


def test_the_manuals_security_group_converges_and_is_attached(cluster, ansible):
    shop = cluster.team("shop")
    assert "changed=1" in ansible.run("ansible-playbook firewall.yml", shop).stdout
    rules = ["out any to any", "in tcp/443,80 from any"]
    nic = {"mode": "routed", "ip": "203.0.113.7", "security_groups": "shop.web"}
    results = ansible.play(
        cluster.env,
        ("security_group", {"name": "shop.web", "rules": rules}),
        ("security_group", {"name": "shop.web", "rules": ["in tcp/http from any"]}),
        guest("walled", project="shop", nics=[nic]),
        guest("walled", project="shop", nics=[nic]),
        ("security_group", {"name": "shop.web", "state": "absent"}),
        guest("walled", state="absent", allow_data_loss=True),
        ("security_group", {"name": "shop.web", "state": "absent"}),
    )
    assert outcomes(results) == ["ok", "invalid_argument",  "changed", "ok", "in_use", "changed", "changed"]
    assert results[0]["security_group"]["rules"] == ["in tcp/80,443 from any", "out any to any"]
