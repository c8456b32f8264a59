"""Runs the scenario on one build of Muster, and writes its state, listings and interface. See record.sh."""

import argparse
import json
import shutil
import socket
import subprocess
from pathlib import Path

import interface
import scenario
from hosts import Hosts

# Sockets, logs and configuration files belong to one run.
LEFT_OUT = ["run", "web", "*.log", "masterd.toml", "noded.toml", "*-shm", "master_socket", "restic"]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    for name in ["--source", "--programs", "--directory", "--out"]:
        parser.add_argument(name, type=Path, required=True)
    parser.add_argument("--network", required=True)
    parser.add_argument("--host-name")
    arguments = parser.parse_args()
    if arguments.host_name:
        socket.sethostname(arguments.host_name)

    out = arguments.out.resolve()
    arguments.directory.mkdir()
    hosts = Hosts(arguments.programs, arguments.directory, arguments.network)
    sister = Hosts(arguments.programs, arguments.directory / "sister", arguments.network.replace("127.62.", "127.61."))
    try:
        scenario.build(hosts, sister)
        scenario.save_bitmap(sister)
        recorded = scenario.listings_of_sister(sister)
        sister.kill_all()
        save(sister, recorded, out / "sister")
        shutil.rmtree(sister.directory)

        items = interface.describe(hosts, arguments.source)
        recorded = scenario.listings(hosts)
        scenario.leave_jobs_unfinished(hosts)
        hosts.kill_all()
        # It has held the backup until the power failure.
        (hosts.node(1) / "state/node/faults.toml").unlink(missing_ok=True)
        save(hosts, recorded, out)
    finally:
        sister.kill_all()
        hosts.kill_all()
        hosts.pool_link.unlink(missing_ok=True)
        shutil.rmtree(hosts.directory)

    (out / "interface.txt").write_text("".join(f"{item}\n" for item in sorted(items | hosts.json_items)))


def save(hosts, recorded, out):
    out.mkdir(parents=True, exist_ok=True)
    excludes = [f"--exclude={pattern}" for pattern in LEFT_OUT]
    # A standby instance's disks are known by the nanoseconds of their times, which only this format keeps.
    options = ["--format=posix", "--pax-option=delete=atime,delete=ctime", "--sparse", "--sort=name", "--numeric-owner", *excludes]
    subprocess.run(["tar", *options, "-cJf", out / "state.tar.xz", "-C", hosts.directory, "."], check=True)
    lines = ",\n".join(f"{json.dumps(command)}: {json.dumps(value)}" for command, value in recorded.items())
    facts = {"network": hosts.network, "directory": str(hosts.directory), "time": hosts.killed_at}
    (out / "listings.json").write_text(f'{json.dumps(facts)[:-1]}, "listings": {{\n{lines}\n}}}}\n')


main()
