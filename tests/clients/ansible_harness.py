"""Test support: an Ansible controller with the collection, installed by the manual's commands."""

import json
import os
import re
import sys
from base64 import b64decode
from pathlib import Path

from harness import PIP_OFFLINE, code_block, copy_checkout, run


class Controller:
    def __init__(self, home, package_dir=None):
        """Creates a new Python environment, or with `package_dir` uses that of the tests, which is faster."""
        self.home = home
        (home / "ansible.cfg").write_text(f"[defaults]\nremote_tmp = {home}/tmp\nno_target_syslog = true\n")
        self.env = PIP_OFFLINE | {
            "ANSIBLE_HOME": home / "ansible",
            "ANSIBLE_CONFIG": home / "ansible.cfg",
            "ANSIBLE_PIPELINING": "true",
            "LC_ALL": "C.UTF-8",
            "PYTHONDONTWRITEBYTECODE": "",
        }
        script = code_block("automation/ansible.md", "ansible-galaxy")
        if package_dir:
            programs, script = Path(sys.executable).parent, re.sub(r"pip .*\n", "", script)
            self.env["PYTHONPATH"] = package_dir
        else:
            programs = home / "venv/bin"
            run([sys.executable, "-m", "venv", programs.parent])
        self.env["PATH"] = f"{programs}:{os.environ['PATH']}"
        run(script, cwd=copy_checkout(home / "checkout"), env=self.env)
        for name in "guests.yml", "snapshot.yml", "site.yml", "firewall.yml", "muster.yml":
            (home / name).write_text(code_block("automation/ansible.md", f"# {name}"))

    def run(self, command, env, exits=0):
        result = run(command, cwd=self.home, env=self.env | env, exits=exits)
        assert "Traceback" not in result.stdout + result.stderr, result
        return result

    def play(self, env, *tasks, flags=""):
        """Runs (module, options) pairs to the last one, even if some fail, and returns their results."""
        names = [f"result{index}" for index in range(len(tasks))]
        steps = [
            {f"muster.cluster.{module}": options, "register": name} for name, (module, options) in zip(names, tasks)
        ]
        steps.append({"debug": {"msg": "results={{ [" + ", ".join(names) + "] | to_json | b64encode }}"}})
        play = {"hosts": "localhost", "gather_facts": False, "ignore_errors": True, "tasks": steps}
        (self.home / "play.yml").write_text(json.dumps([play]))
        result = self.run(f"ansible-playbook play.yml {flags}", env)
        self.output = result.stdout + result.stderr
        return json.loads(b64decode(re.search(r"results=([\w+/=]+)", result.stdout)[1]))
