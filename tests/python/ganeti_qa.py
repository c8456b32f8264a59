"""Ganeti's own tests of its remote API (qa/qa_rapi.py, unchanged), against another server.

  ganeti_qa.py GANETI HOST:PORT USER PASSWORD MASTER NODE OS

GANETI is where Debian's packages ganeti-testsuite and ganeti-3.x are unpacked. What those tests ask nodes by SSH is asked by the API
here; the requests and the assertions are Ganeti's. Prints each step's name, and why it failed.
"""

import glob
import json
import os
import sys
import tempfile

ganeti, address, user, password, master, node, os_name = sys.argv[1:]
suite = f"{ganeti}/usr/share/ganeti/testsuite"
sys.path[:0] = [suite, f"{suite}/qa", *glob.glob(f"{ganeti}/usr/share/ganeti/3.*")]

import pycurl
from ganeti import constants, rapi
import ganeti.rapi.client
from qa import qa_config, qa_rapi, qa_utils

# The suite imports some of its modules under two names.
import qa_config as qa_config_again
import qa_utils as qa_utils_again

TEMPLATE = "drbd"
NAMES = ["qa-inst1", "qa-inst2", "qa-inst3", "qa-inst4", "qa-inst5"]
settings = {
    "name": "cluster",
    "enabled-hypervisors": "kvm",
    "enabled-disk-templates": [TEMPLATE, "diskless"],
    "os": os_name,
    "maxmem": "128M",
    "minmem": "128M",
    "disks": [{"size": "64M", "name": "d0", "growth": "64M"}],
    "vg-name": "xenvg",
    "nodes": [{"primary": master}, {"primary": node}],
    "groups": {"group-with-nodes": "default", "inexistent-groups": ["qa1", "qa2", "qa3"]},
    "instances": [{"name": name} for name in NAMES[:4]],
    "tests": {"default": True},
    "options": {"burnin-instances": 2},
}
with tempfile.NamedTemporaryFile("w", suffix=".json") as file:
    json.dump(settings, file)
    file.flush()
    for module in (qa_config, qa_config_again):
        module.Load(file.name)
        # It makes instances on LVM; another template is given here.
        module.IsTemplateSupported = lambda template: True
        module.IsStorageTypeSupported = lambda kind: True
constants.DT_PLAIN = TEMPLATE


def accept_own_certificate(curl, logger):
    curl.setopt(pycurl.SSL_VERIFYPEER, False)
    curl.setopt(pycurl.SSL_VERIFYHOST, 0)


host, _, port = address.partition(":")
client = qa_rapi._rapi_client = rapi.client.GanetiRapiClient(
    host, port=int(port), username=user, password=password, curl_config_fn=accept_own_certificate
)


def check_instance(instance, running):
    name = getattr(instance, "name", instance)
    if running is None or name not in client.GetInstances():
        return
    state = client.GetInstance(name)["oper_state"]
    if bool(state) != bool(running):
        raise AssertionError(f"{name}: running is {state}, expected {running}")


for module in (qa_utils, qa_utils_again):
    module.RunInstanceCheck = module._InstanceRunning = check_instance
    module.ResolveNodeName = lambda node: getattr(node, "primary", node)
    module.ResolveInstanceName = lambda name: name

_, second = qa_config.get("nodes")
made = {}


def add(by_client):
    made["one"] = qa_rapi.TestRapiInstanceAdd(second, by_client)
    made["one"].SetDiskTemplate(TEMPLATE)


def remove(instance):
    if not client.WaitForJobCompletion(client.DeleteInstance(instance.name), period=0.1):
        raise AssertionError(f"{instance.name} was not removed")


def one(test):
    return lambda: test(made["one"])


steps = {
    "version": qa_rapi.TestVersion,
    "empty cluster": qa_rapi.TestEmptyCluster,
    "query": qa_rapi.TestRapiQuery,
    "node": lambda: qa_rapi.TestNode(second),
    "groups": qa_rapi.TestRapiNodeGroups,
    "filters": qa_rapi.TestFilters,
    "tags of the cluster": lambda: qa_rapi.TestTags(constants.TAG_CLUSTER, "", ["qa", "qa:x"]),
    "tags of a node": lambda: qa_rapi.TestTags(constants.TAG_NODE, node, ["qa", "qa:x"]),
    "add by the client": lambda: add(True),
    "instance": one(qa_rapi.TestInstance),
    "tags of an instance": lambda: qa_rapi.TestTags(constants.TAG_INSTANCE, made["one"].name, ["qa", "qa:x"]),
    "modify": one(qa_rapi.TestRapiInstanceModify),
    "console": one(qa_rapi.TestRapiInstanceConsole),
    "migrate": one(qa_rapi.TestRapiInstanceMigrate),
    "failover": one(qa_rapi.TestRapiInstanceFailover),
    "shutdown": one(qa_rapi.TestRapiInstanceShutdown),
    "console of a stopped one": one(qa_rapi.TestRapiStoppedInstanceConsole),
    "rename and back": lambda: qa_rapi.TestRapiInstanceRenameAndBack(made["one"].name, NAMES[4]),
    "reinstall": one(qa_rapi.TestRapiInstanceReinstall),
    "startup": one(qa_rapi.TestRapiInstanceStartup),
    "shutdown again": one(qa_rapi.TestRapiInstanceShutdown),
    "remove": lambda: qa_rapi.TestRapiInstanceRemove(made["one"], True),
    "add without the client": lambda: add(False),
    "remove a running one": lambda: remove(made["one"]),
    "add several": lambda: made.update(several=qa_rapi.TestRapiInstanceMultiAlloc(second)),
    "remove several": lambda: [remove(instance) for instance in made["several"]],
}
out = sys.stdout
for name, step in steps.items():
    sys.stdout = open(os.devnull, "w")
    try:
        step()
        result = "ok"
    except Exception as error:  # Whatever a step stumbles over is its result.
        result = f"{type(error).__name__}: {error}"
    sys.stdout = out
    print(f"{name}\t{result}", flush=True)
