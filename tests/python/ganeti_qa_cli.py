"""Ganeti's own tests of its commands (qa/qa_*.py, unchanged), against the `gnt-*` on PATH.

  ganeti_qa_cli.py GANETI CLUSTER OS

GANETI is where Debian's packages ganeti-testsuite and ganeti-3.x are unpacked. CLUSTER is the directory of a development cluster
of three nodes that have the definition OS. Commands that the suite runs on a node by SSH run here, and the files that it edits are
in CLUSTER/qa, with its log. Prints each step's name, and why it failed.
"""

import contextlib
import glob
import json
import os
import subprocess
import sys
import tempfile
import traceback
from pathlib import Path

ganeti, cluster, os_name = sys.argv[1:]
suite = f"{ganeti}/usr/share/ganeti/testsuite"
sys.path[:0] = [suite, f"{suite}/qa", *glob.glob(f"{ganeti}/usr/share/ganeti/3.*")]

# The suite imports some of its modules under two names.
import qa_config as qa_config_again
import qa_utils as qa_utils_again
from ganeti import pathutils
from qa import (
    qa_cluster,
    qa_config,
    qa_group,
    qa_instance,
    qa_job,
    qa_network,
    qa_node,
    qa_os,
    qa_tags,
    qa_utils,
)

NAMES = ["qa-inst1", "qa-inst2", "qa-inst3", "qa-inst4", "qa-inst5"]
SETTINGS = {
    "name": "cluster",
    "enabled-hypervisors": "fake",
    "enabled-disk-templates": ["file", "diskless"],
    "os": os_name,
    "maxmem": "128M",
    "minmem": "128M",
    "disks": [{"size": "64M", "name": "d0", "growth": "64M"}],
    "vg-name": "xenvg",
    "nodes": [{"primary": name} for name in ("node1", "node2", "node3")],
    "groups": {"group-with-nodes": "default", "inexistent-groups": ["qa1", "qa2", "qa3"]},
    "networks": {"inexistent-networks": ["qanet1", "qanet2"]},
    "instances": [{"name": name} for name in NAMES[:4]],
    "exclusive-storage": False,
    "tests": {"default": True, "rapi": False},
    "options": {},
}

scratch = Path(cluster, "qa")
scratch.mkdir(exist_ok=True)
os.environ["TMPDIR"] = tempfile.tempdir = str(scratch)
(scratch / "settings.json").write_text(json.dumps(SETTINGS))
(scratch / "hosts").touch()
pathutils.ETC_HOSTS = str(scratch / "hosts")


def local_command(_node, command, **_options):
    return ["bash", "-c", command]


def node_path(node, path):
    return path.replace(pathutils.DATA_DIR, f"{cluster}/{getattr(node, 'primary', node)}/state/data", 1)


for module in (qa_config, qa_config_again):
    module.Load(str(scratch / "settings.json"))
    module.SetExclusiveStorage(False)
for module in (qa_utils, qa_utils_again):
    module.GetSSHCommand = local_command
    module.MakeNodePath = node_path
    module._QA_OUTPUT = str(scratch / "output")
    module._RETRIES = 1

_, node2, node3 = qa_config.get("nodes")
added = []


def on_instance(test, *arguments):
    """Returns a step that runs a test on the instance that an earlier step has added."""
    return lambda: test(added[0], *arguments)


STEPS = {
    "cluster info": qa_cluster.TestClusterInfo,
    "cluster getmaster": qa_cluster.TestClusterGetmaster,
    "cluster version": qa_cluster.TestClusterVersion,
    "cluster verify": qa_cluster.TestClusterVerify,
    "cluster redist-conf": qa_cluster.TestClusterRedistConf,
    "cluster command": qa_cluster.TestClusterCommand,
    "cluster copyfile": qa_cluster.TestClusterCopyfile,
    "cluster modify -B": qa_cluster.TestClusterModifyBe,
    "job queue": qa_cluster.TestJobqueue,
    "node info": qa_node.TestNodeInfo,
    "node list": qa_node.TestNodeList,
    "node list-fields": qa_node.TestNodeListFields,
    "node modify": lambda: qa_node.TestNodeModify(node2),
    "node volumes": qa_node.TestNodeVolumes,
    "node storage": qa_node.TestNodeStorage,
    "group add, remove, rename": qa_group.TestGroupAddRemoveRename,
    "group add with options": qa_group.TestGroupAddWithOptions,
    "group modify": qa_group.TestGroupModify,
    "group list": qa_group.TestGroupList,
    "group assign-nodes": lambda: qa_group.TestAssignNodesIncludingSplit("default", "node2", "node3"),
    "network add, remove": qa_network.TestNetworkAddRemove,
    "network connect": qa_network.TestNetworkConnect,
    "network list": qa_network.TestNetworkList,
    "network tags": qa_network.TestNetworkTags,
    "cluster tags": qa_tags.TestClusterTags,
    "node tags": lambda: qa_tags.TestNodeTags(node2),
    "group tags": lambda: qa_tags.TestGroupTags("default"),
    "os list": qa_os.TestOsList,
    "os diagnose": qa_os.TestOsDiagnose,
    "job list": qa_job.TestJobList,
    "job list-fields": qa_job.TestJobListFields,
    "instance add": lambda: added.append(qa_instance.TestInstanceAddFile([node2])),
    "instance info": on_instance(qa_instance.TestInstanceInfo),
    "instance list": qa_instance.TestInstanceList,
    "instance tags": on_instance(qa_tags.TestInstanceTags),
    "instance modify": on_instance(qa_instance.TestInstanceModify),
    # The suite runs it only with the hypervisor kvm.
    "instance hotplug": on_instance(qa_instance._TestKVMHotplug),
    "instance device names": on_instance(qa_instance.TestInstanceDeviceNames),
    "instance reboot": on_instance(qa_instance.TestInstanceReboot),
    "instance console": on_instance(qa_instance.TestInstanceConsole),
    "instance failover": on_instance(qa_instance.TestInstanceFailover),
    "instance migrate": on_instance(qa_instance.TestInstanceMigrate),
    "instance modify disks": on_instance(qa_instance.TestInstanceModifyDisks),
    "instance grow-disk": on_instance(qa_instance.TestInstanceGrowDisk),
    "backup export": on_instance(qa_instance.TestInstanceExport, node3),
    "instance shutdown": on_instance(qa_instance.TestInstanceShutdown),
    "instance stopped modify": on_instance(qa_instance.TestInstanceStoppedModify),
    "instance rename": lambda: qa_instance.TestInstanceRenameAndBack(added[0].name, NAMES[4]),
    "instance reinstall": on_instance(qa_instance.TestInstanceReinstall),
    "instance startup": on_instance(qa_instance.TestInstanceStartup),
    "instance remove": on_instance(qa_instance.TestInstanceRemove),
}
# These undo what a failed step leaves behind, so that later steps do not fail because of it.
CLEANUPS = {
    "group assign-nodes": "gnt-group assign-nodes default node2 node3; gnt-group remove qa1",
    "instance rename": f"gnt-instance rename {NAMES[4]} {NAMES[0]}",
}

with (scratch / "log").open("w", buffering=1) as log:
    for name, step in STEPS.items():
        print(f"\n===== {name}", file=log)
        try:
            with contextlib.redirect_stdout(log):
                step()
            result = "ok"
        except Exception as error:  # noqa: BLE001 - any error of the suite is the result of its step
            traceback.print_exc(file=log)
            result = f"{type(error).__name__}: {' '.join(str(error).split())[:200]}"
            if name in CLEANUPS:
                subprocess.run(["bash", "-c", CLEANUPS[name]], stdout=log, stderr=log, check=False, timeout=60)
        print(f"{name}\t{result}", flush=True)
