"""The inventory plugin, run by ansible-core. No test connects to a listed host."""

import json

import pytest
from muster import v1

from ansible_harness import Controller
from harness import code_block
from relay import Relay

STRICT = {"ANSIBLE_INVENTORY_ANY_UNPARSED_IS_FAILED": "true"}


@pytest.fixture(scope="module")
def ansible(cluster, tmp_path_factory, package_dir):
    cluster.gnt("cluster modify -N mode=bridged,link=br0")
    cluster.gnt("network add --network 198.51.100.0/24 lan")
    cluster.gnt("network connect --nic-parameters mode=bridged,link=br0 lan default")
    cluster.team("shop", "--networks lan")
    add = "instance add -t file -s 1M -o none"
    cluster.gnt(f"{add} --project shop -n node2 --tags web,env:prod --net 0:network=lan,ip=198.51.100.7 web1")
    cluster.gnt("instance modify --notes '{{ 6 * 7 }}' web1")
    cluster.gnt(f"{add} -n node3 --no-start --tags web --net 0:network=lan other")
    cluster.gnt(f"{add} localhost")
    return Controller(tmp_path_factory.mktemp("controller"), package_dir)


def inventory(ansible, env, file="muster.yml"):
    output = ansible.run(f"ansible-inventory -i {file} --list", env | STRICT).stdout
    groups = json.loads(output, object_hook=lambda value: value.get("__ansible_unsafe", value))
    return {name: group["hosts"] for name, group in groups.items() if "hosts" in group}, groups["_meta"]["hostvars"]


def test_groups_by_tag_project_and_node(cluster, ansible):
    groups, variables = inventory(ansible, cluster.env)
    assert groups == {
        **{group: ["other", "web1"] for group in ["muster", "tag_web", "os_none"]},
        **{group: ["web1"] for group in ["project_shop", "node_node2", "tag_env_prod", "running"]},
        **{group: ["other"] for group in ["project_default", "node_node3"]},
    }
    assert (variables["web1"]["ansible_host"], variables["web1"]["ansible_user"]) == ("198.51.100.7", "debian")
    assert "ansible_host" not in variables["other"]


def test_the_manuals_snapshot_play_sees_only_the_tokens_project(cluster, ansible):
    result = ansible.run(code_block("automation/ansible.md", "-i muster.yml"), cluster.team("shop"))
    assert "other" not in result.stdout
    assert [row["name"] for row in cluster.query("instance snapshot list web1")] == ["before-upgrade"]


def test_notes_are_not_templated(cluster, ansible):
    (ansible.home / "notes.muster.yml").write_text("plugin: muster.cluster.instances\ncompose: {copy: muster_notes}")
    command = "ansible -i notes.muster.yml web1 -m debug -a 'msg={{muster_notes}}/{{copy}}'"
    assert "{{ 6 * 7 }}/{{ 6 * 7 }}" in ansible.run(command, cluster.env).stdout


def test_agents_supply_only_missing_addresses(cluster, ansible):
    def add_reports(method, response):
        if method != "ListInstances":
            return response
        listing = v1.ListInstancesResponse.FromString(response)
        for instance in listing.instances:
            instance.running.agent.interfaces.add(name="docker0", addresses=["203.0.113.1/24"])
            instance.running.agent.interfaces.add(mac=instance.mac, addresses=["fe80::1/64", "198.51.100.9/24"])
        return listing.SerializeToString()

    with Relay(cluster, add_reports) as relay:
        options = {"plugin": "muster.cluster.instances", "master": relay.socket, "ask_agents": True}
        (ansible.home / "agents.muster.yml").write_text(json.dumps(options))
        _, variables = inventory(ansible, {}, "agents.muster.yml")
    assert [variables[name]["ansible_host"] for name in ("web1", "other")] == ["198.51.100.7", "198.51.100.9"]


def test_a_missing_package_or_bad_token_is_explained(cluster, ansible):
    for env, message in ({"PYTHONPATH": ""}, "./clients/python"), ({"MUSTER_TOKEN": ""}, "holds no API token"):
        result = ansible.run("ansible-inventory -i muster.yml --list", cluster.env | env | STRICT, exits=1)
        assert message in result.stderr
