"""Random edits of an OpenTofu configuration, and the comparison of each saved plan with what its apply has changed."""

import copy
import json
import random
from collections import Counter

import muster

from harness import PROGRAMS, run

ADDRESSES = {"instance": "muster_instance.web", "network": "muster_network.lan"}
IGNORABLE = {
    "instance": ["os", "disks", "nics", "tags", "running", "memory", "notes", "user_data", 'hv_params["cpu_type"]'],
    "network": ["tags", "dns", "reserved"],
}
# The refusals that a valid configuration can get.
REFUSALS = ("does not show which", "cannot be reordered", "cannot shrink", "set allow_data_loss", "set allow_restart")
SETS = ("tags", "reserved")
USER_DATA = ["#cloud-config\n" + "#\n" * lines for lines in (1, 2)]
HV_PARAMS = {"cpu_type": ["max", "qemu64"], "boot_order": ["network", "disk"]}
# Those of the values above that an instance inherits. They match without an override, so none is added.
INHERITED = {("boot_order", "disk")}


def size_of(user_data):
    """Returns user data as the master reports it."""
    return f"({len(user_data or '')} bytes)"


class Session:
    """One instance and one network, which OpenTofu and `gnt` both change. All values are in the master's spelling."""

    def __init__(self, tofu, cluster, client, seed):
        self.tofu, self.cluster, self.client = tofu, cluster, client
        self.random = random.Random(seed)
        self.number = 10
        self.outcomes = Counter()
        self.config = {
            "instance": {
                "name": "web1",
                "os": "first",
                "disk_template": "file",
                "memory": "128M",
                "running": True,
                "notes": "new",
                "tags": ["a"],
                "hv_params": {},
                "disks": [{"size": "4M"}, {"size": "8M", "name": "data"}],
                "nics": [self.new_nic() for _ in range(3)],
                "depends_on": [ADDRESSES["network"]],
            },
            "network": {
                "name": "lan",
                "subnet": "198.51.100.0/24",
                "connections": [{"group": "default", "link": "br9"}],
                "tags": [],
                "dns": [],
                "reserved": [],
            },
        }
        self.write()
        tofu("apply -auto-approve")

    def write(self):
        resources = {"muster_instance": {"web": self.config["instance"]}}
        resources["muster_network"] = {"lan": self.config["network"]}
        self.tofu.write(json.dumps({"resource": resources}), "main.tf.json")

    def unique(self):
        self.number += 1
        return self.number

    def chance(self, probability):
        return self.random.random() < probability

    def new_address(self):
        return f"10.0.{self.unique() // 250}.{self.number % 250 + 1}"

    def new_nic(self):
        if self.chance(0.3):
            nic = {"network": "lan", "ip": "pool"}
        else:
            optional = {"mode": "bridged", "vlan": self.random.choice([".10", ".20"]), "ip": self.new_address()}
            nic = {"link": f"br{self.random.randrange(3)}"}
            nic |= {key: value for key, value in optional.items() if self.chance(0.4)}
        return nic | ({"name": f"n{self.unique()}"} if self.chance(0.25) else {})

    def new_disk(self):
        disk = {"size": f"{self.random.choice([4, 8, 16])}M"}
        return disk | ({"name": f"d{self.unique()}"} if self.chance(0.4) else {})

    def edit_list(self, field):
        entries = self.config["instance"][field]
        new_entry = self.new_disk if field == "disks" else self.new_nic
        if not entries:
            entries.append(new_entry())
            return
        index = self.random.randrange(len(entries))
        entry = entries[index]
        action = self.random.choice(["insert", "insert", "drop", "drop", "change", "delete key", "name", "swap"])
        if action == "insert" and len(entries) < 4:
            entries.insert(self.random.randint(0, len(entries)), new_entry())
        elif action in ("insert", "drop") and len(entries) > 1:
            del entries[index]
        elif action == "swap":
            entries[0], entries[index] = entry, entries[0]
        elif action == "name":
            for unnamed in entries:
                unnamed.setdefault("name", f"x{self.unique()}")
        elif action == "delete key" and (keys := sorted(entry.keys() & {"vlan", "ip", "name", "mode"})):
            del entry[self.random.choice(keys)]
        elif field == "disks":
            entry["size"] = f"{int(entry['size'].removesuffix('M')) + 4}M"
        else:
            entries[index] = new_entry()

    def edit(self):
        guest, network, choice = self.config["instance"], self.config["network"], self.random.choice
        key = choice(sorted(HV_PARAMS))
        values = [
            (guest, "os", choice(["first", "second"])),
            (guest, "memory", choice(["128M", "192M"])),
            (guest, "running", self.chance(0.5)),
            (guest, "notes", f"edit {self.unique()}"),
            (guest, "tags", self.random.sample(["a", "b", "c"], 2)),
            (guest, "user_data", choice([None, *USER_DATA])),
            (guest["hv_params"], key, choice([None, *HV_PARAMS[key]])),
            (network, "tags", self.random.sample(["a", "b", "c"], 2)),
            (network, "dns", [self.new_address()]),
            (network, "reserved", [f"198.51.100.{self.random.randrange(200, 204)}"]),
        ]
        for target, name, value in self.random.sample(values, 3):
            target[name] = value
            if value is None:
                del target[name]
        for field, probability in [("disks", 0.4), ("nics", 0.7)]:
            if self.chance(probability):
                self.edit_list(field)
        guest.update(allow_restart=self.chance(0.9), allow_data_loss=self.chance(0.9))
        for kind, names in IGNORABLE.items():
            self.config[kind]["lifecycle"] = {"ignore_changes": [name for name in names if self.chance(0.2)]}
        self.write()

    def drift(self):
        """Changes something by hand. The cluster may refuse, as for the start of a running guest."""
        choice, number = self.random.choice, self.unique()
        key = choice(sorted(HV_PARAMS))
        line = choice(
            [
                f"instance add-tags web1 hand{number}",
                f"instance modify -B maxmem={choice([160, 224])} web1",
                f"instance modify -H {key}={choice(HV_PARAMS[key])} web1",
                f"instance modify --disk add:size=4M,name=hand{number} web1",
                "instance grow-disk web1 0 4M",
                "instance modify --disk=-1:remove web1",
                "instance modify --net add:link=br7 web1",
                f"instance modify --net={choice([0, -1])}:remove web1",
                f"instance modify --net={choice([0, -1])}:link=br{choice([0, 1])} web1",
                f"instance modify --net={choice([0, -1])}:vlan=30 web1",
                "instance shutdown web1",
                "instance start web1",
                f"network add-tags lan hand{number}",
                f"network modify --add-reserved-ips 198.51.100.{self.random.randrange(210, 250)} lan",
            ]
        )
        print("gnt", line)
        result = run([PROGRAMS / "gnt", *line.split()], env=self.cluster.env, exits=None)
        assert result.returncode in (0, 1), result.stderr

    def observe(self):
        """Returns both objects as they are. Each device has its UUID, and each disk its first bytes."""
        plan = self.client.plan_instance({"name": "web1", "user_data": "#cloud-config\n"})
        guest = muster.describe(plan.current_instance)
        guest["user_data"] = plan.differences[0].current
        for field in ("disks", "nics"):
            for device, info in zip(guest[field], getattr(plan.instance, field), strict=True):
                device["uuid"] = info.id if field == "disks" else info.uuid
        for disk, path in zip(guest["disks"], self.disk_files(), strict=True):
            with path.open("rb") as file:
                disk["content"] = file.read(36)
        return {
            "instance": guest,
            "network": muster.describe(self.client.plan_network({"name": "lan"}).current_network),
        }

    def disk_files(self):
        [row] = self.cluster.query("instance list -o disk.volumes web1")
        return [next(self.cluster.dir.glob(f"node*/storage/{volume}*")) for volume in row["disk.volumes"]]

    def mark_disks(self):
        for path in self.disk_files():
            with path.open("r+b") as file:
                file.write(f"data {self.unique()}".encode())

    def adopt_devices(self):
        """Writes the cluster's devices into the configuration, so that a refused edit does not block the next rounds."""
        for field in ("disks", "nics"):
            devices = self.observe()["instance"][field]
            keys = ("size", "name", "network", "ip", "link", "vlan")
            self.config["instance"][field] = [{key: it[key] for key in keys if key in it} for it in devices]

    def run_tofu(self, line):
        result = run(f"tofu {line}", env=self.tofu.env, cwd=self.tofu.dir, exits=None)
        output = " ".join((result.stdout + result.stderr).split())
        assert not any(text in output for text in ("Traceback", "Plugin error", "bug in the provider")), output
        return result.returncode == 0, output

    def refusals(self, nics):
        """Returns the refusals that the configuration can get, given the instance's NICs."""
        described = [entry.get("ip") for entry in self.config["instance"]["nics"]]
        if "pool" not in described:
            return REFUSALS
        # An unedited entry with "pool" keeps its NIC's address, which `adopt_devices` may have written into another entry.
        taken = [nic["ip"] for nic in nics if "network" in nic and "ip" in nic and nic["ip"] in described]
        return (*REFUSALS, *(f"cannot both have the address {address}" for address in taken))

    def round(self):
        earlier = copy.deepcopy(self.config)
        if self.chance(0.5):
            self.drift()
        self.edit()
        print(json.dumps(self.config))
        self.mark_disks()
        unplanned = self.observe()
        is_planned, warnings = self.run_tofu("plan -out=plan")
        assert self.observe() == unplanned
        if not is_planned:
            assert any(text in warnings for text in self.refusals(unplanned["instance"]["nics"])), warnings
            self.outcomes["refused plans"] += 1
            self.config = earlier
            self.adopt_devices()
            return
        changes = json.loads(self.tofu.shell("tofu show -json plan"))["resource_changes"]
        shown = {change["address"]: change["change"] for change in changes}
        for _ in range(self.random.choice([0, 0, 1, 2])):
            self.drift()
        self.apply(shown, warnings, unplanned)

    def apply(self, shown, warnings, unplanned):
        old, jobs = self.observe(), len(self.cluster.jobs())
        is_applied, output = self.run_tofu("apply plan")
        new = self.observe()
        self.outcomes["applies" if is_applied else "refused applies"] += 1
        if not is_applied:
            assert "Make a new plan" in output, output
            assert old != unplanned or "serial number" in output, output
        for kind, address in ADDRESSES.items():
            change = shown[address]
            assert change["actions"] in (["no-op"], ["update"]), change
            if f"{address}: Modifications complete" in output:
                check_change(change["before"], change["after"], old[kind], new[kind])
            else:
                assert new[kind] == old[kind]
        check_data(old["instance"], new["instance"], warnings)
        operations = json.dumps(self.cluster.jobs()[jobs:])
        if "INSTANCE_SHUTDOWN" in operations or "INSTANCE_REBOOT" in operations:
            assert "Stops or restarts a guest" in warnings


def check_change(before, after, old, new):
    """Checks that an object has changed from `old` to `new` exactly as its plan from `before` to `after` showed."""
    for field in old.keys() | new.keys():
        values = [side.get(field) for side in (before, after, old, new)]
        if field in ("disks", "nics"):
            check_devices(*values)
        elif field.endswith("_params"):
            maps = [value or {} for value in values]
            for key in set().union(*maps):
                was, wanted, had, has = (None if it.get(key) == "default" else it.get(key) for it in maps)
                if not (had is None and has is None and (key, wanted) in INHERITED):
                    check_value(key, was, wanted, had, has)
        elif field == "user_data":
            check_value(field, size_of(values[0]), size_of(values[1]), *values[2:])
        elif field in SETS:
            before_set, after_set, old_set, new_set = map(set, values)
            check_value(field, before_set, after_set, old_set, new_set)
            assert old_set ^ new_set <= before_set ^ after_set, field
        else:
            check_value(field, *values)


def check_value(name, before, after, old, new):
    assert new == (old if before == after else after), f"{name}: planned {before} to {after}, got {old} to {new}"


def check_devices(before, after, old, new):
    old, new = ([{key: it[key] for key in it if key != "content"} for it in devices] for devices in (old, new))
    context = f"planned {before} to {after}, got {old} to {new}"
    if before == after:
        assert new == old, context
        return
    assert (len(old), len(new)) == (len(before), len(after)), context
    origins = {device["uuid"]: (entry, device) for entry, device in zip(before, old)}
    for entry, device in zip(after, new):
        for key, value in entry.items():
            assert device.get(key) == value or (value == "pool" and key in device), context
        if before.count(entry) == after.count(entry) == 1:
            assert device == old[before.index(entry)], context
        if namesakes := [it for it in old if "name" in entry and it.get("name") == entry["name"]]:
            assert device["uuid"] == namesakes[0]["uuid"], context
        if device["uuid"] in origins:
            check_device(*origins.pop(device["uuid"]), entry, device, context)
        else:
            assert after.count(entry) > before.count(entry), context
    for entry, _ in origins.values():
        assert before.count(entry) > after.count(entry), context


def check_device(before, old, after, new, context):
    shown = {key for key in before.keys() | after.keys() if before.get(key) != after.get(key)}
    # A link implies a mode. A network supplies the link, and has its own addresses.
    implied = {"mode"} if "link" in shown else set()
    if "network" in shown:
        implied |= {"mode", "link", "vlan", "ip"}
    assert {key for key in old.keys() | new.keys() if old.get(key) != new.get(key)} <= shown | implied, context
    deleted = before.keys() - after.keys() - {"size", "pool", "mac", "mode"}
    assert not deleted & new.keys(), context


def check_data(old, new, warnings):
    contents = {disk["uuid"]: disk["content"] for disk in new["disks"]}
    if old["os"] != new["os"] or any(disk["uuid"] not in contents for disk in old["disks"]):
        assert "Destroys data" in warnings
    if old["os"] == new["os"]:
        for disk in old["disks"]:
            assert contents.get(disk["uuid"], disk["content"]) == disk["content"]
