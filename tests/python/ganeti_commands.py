"""Prints each verb of Ganeti's commands from its own tables: `GROUP VERB OPTION...`.

  ganeti_commands.py GANETI
"""

import glob
import importlib
import pkgutil
import sys

sys.path[:0] = glob.glob(f"{sys.argv[1]}/usr/share/ganeti/3.*")

from ganeti import cli, client

for name in (found.name for found in pkgutil.iter_modules(client.__path__) if found.name.startswith("gnt_")):
    module = importlib.import_module(f"ganeti.client.{name}")
    verbs = {verb: verb for verb in module.commands} | getattr(module, "aliases", {})
    for verb, meaning in verbs.items():
        options = module.commands[meaning][2] + cli.COMMON_OPTS
        print(name.removeprefix("gnt_"), verb, *options)
