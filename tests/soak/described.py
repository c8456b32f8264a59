"""Submits a description with the Python package, and prints the job's ID: described.py PACKAGE_DIR JSON --reason TEXT."""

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
        plan = client.plan_instance(arguments.description)
        print("JobID:", client.submit(plan.submit, reason=arguments.reason))
except muster.Error as error:
    print(error, file=sys.stderr)
