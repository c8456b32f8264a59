"""Submits a description with the Python package, and prints the job's ID: described.py PACKAGE_DIR JSON --reason TEXT.

`{"capture": FIELDS}` stands for a capture during a temporary shutdown.
"""

import argparse
import importlib
import json
import sys

parser = argparse.ArgumentParser()
parser.add_argument("package_dir")
parser.add_argument("description", type=json.loads)
parser.add_argument("--reason")
arguments = parser.parse_args()
sys.path.insert(0, arguments.package_dir)
muster = importlib.import_module("muster")

try:
    with muster.connect(timeout=20) as client:
        if "capture" in arguments.description:
            operation = muster.v1.InstanceWhileStopped(os_capture=arguments.description["capture"])
        else:
            operation = client.plan_instance(arguments.description).submit
        print("JobID:", client.submit(operation, reason=arguments.reason))
except muster.Error as error:
    print(error, file=sys.stderr)
