"""Loads and validates opcodes with Ganeti's own classes: ganeti_opcodes.py GANETI JSON_LIST."""

import glob
import importlib
import json
import sys

sys.path[:0] = glob.glob(f"{sys.argv[1]}/usr/share/ganeti/3.*")
opcodes = importlib.import_module("ganeti.opcodes")

for fields in json.loads(sys.argv[2]):
    opcode = opcodes.OpCode.LoadOpCode(fields)
    opcode.Validate(True)
    print(opcode.Summary())
