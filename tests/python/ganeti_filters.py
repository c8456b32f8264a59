"""Prints the list form that Ganeti's parser makes of each filter, one a line.

  ganeti_filters.py GANETI FILTER...
"""

import glob
import importlib
import json
import sys

sys.path[:0] = glob.glob(f"{sys.argv[1]}/usr/share/ganeti/3.*")
qlang = importlib.import_module("ganeti.qlang")

for text in sys.argv[2:]:
    print(json.dumps(qlang.ParseFilter(text)))
