"""Prints the parameters of each method of Ganeti's remote API, from its handlers and opcodes.

  ganeti_parameters.py GANETI

Each line is JSON: the method, the path with `*` for names, and an object with the default of each parameter, or null.
A member of a nested object is written `nics.link`.
"""

import glob
import importlib
import inspect
import json
import re
import sys

sys.path[:0] = glob.glob(f"{sys.argv[1]}/usr/share/ganeti/3.*")
constants = importlib.import_module("ganeti.constants")
connector = importlib.import_module("ganeti.rapi.connector")
rlib2 = importlib.import_module("ganeti.rapi.rlib2")

# How handlers read a parameter by name, and the helpers that read one for them.
READS = re.compile(r'(?:Variable\(|Parameter\((?:data,)?|args\.get\(|args\[|body\.get\(|body\[)\s*"([\w-]+)"')
HELPERS = {"useForce": "force", "dryRun": "dry-run", "useBulk": "bulk", "useLocking": "lock", "_REQ_DATA_VERSION": "__version__"}
NESTED = {
    "OpInstanceCreate": {"nics": constants.INIC_PARAMS, "disks": constants.IDISK_PARAMS, "beparams": constants.BES_PARAMETER_COMPAT},
    "OpInstanceSetParams": {"nics": constants.INIC_PARAMS, "beparams": constants.BES_PARAMETER_COMPAT},
}


def read_by_handler(resource, method):
    handlers = [getattr(resource, name, None) for name in [method, f"Get{method.capitalize()}OpInput"]]
    source = "".join(inspect.getsource(handler) for handler in handlers if handler)
    for name in set(re.findall(r"\b(\w+)\(", source)):
        called = getattr(rlib2, name, None) or (getattr(resource, name, None) if name.endswith("OpInput") else None)
        if inspect.isfunction(called):
            source += inspect.getsource(called)
    return READS.findall(source) + [name for helper, name in HELPERS.items() if helper in source]


def parameters(resource, method):
    found = dict.fromkeys(read_by_handler(resource, method))
    opcode = getattr(resource, f"{method}_OPCODE", None)
    # No parameter of a GET reaches its opcode.
    if opcode and method != "GET" and resource is not rlib2.R_2_query:
        found.update(dict.fromkeys(getattr(resource, f"{method}_RENAME", {})))
        found.update({name: default for name, default, *_ in opcode.GetAllParams()})
        for name, members in NESTED.get(opcode.__name__, {}).items():
            found.update(dict.fromkeys(f"{name}.{member}" for member in members))
    return found


resources = connector.GetHandlers(*"********", translate=lambda *parts: "".join(getattr(part, "content", part) for part in parts))
for path, resource in resources.items():
    for method in ["GET", "PUT", "POST", "DELETE"]:
        if hasattr(resource, method) or getattr(resource, f"{method}_OPCODE", None):
            print(json.dumps([method, path, parameters(resource, method)]))
