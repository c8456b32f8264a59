"""Shared fixtures. Run the tests with `MUSTER_BIN=target/debug tests/.cache/venv/bin/python -B -m pytest FILE`."""

import os
import shutil
import sys
import tempfile
from pathlib import Path

import pytest

from harness import TOP, Cluster, run

PACKAGE_DIR = pytest.StashKey[Path]()
TEST_SETTINGS = ("MUSTER_BIN", "MUSTER_SEED", "MUSTER_TEST")


def pytest_configure(config):
    """Makes the checkout's package importable, and hides the settings of the user's own cluster."""
    for name in list(os.environ):
        if name.startswith(("MUSTER_", "GANETI_", "ANSIBLE_")) and not name.startswith(TEST_SETTINGS):
            del os.environ[name]
    # Child processes only exec, and the fork handlers of grpcio would write to their stderr.
    os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"
    config.stash[PACKAGE_DIR] = directory = Path(tempfile.mkdtemp(prefix="muster-package-"))
    config.add_cleanup(lambda: shutil.rmtree(directory))
    os.environ["MUSTER_SOCKET"] = str(directory / "no.sock")
    shutil.copytree(TOP / "clients/python/src/muster", directory / "muster")
    run([sys.executable, TOP / "clients/python/generate.py", directory])
    sys.path.insert(0, str(directory))


@pytest.fixture(scope="session")
def package_dir(pytestconfig):
    """A directory for PYTHONPATH that has the package `muster`."""
    return pytestconfig.stash[PACKAGE_DIR]


@pytest.fixture(scope="module")
def cluster(request):
    """Three nodes, with one master candidate unless the module sets MASTERS."""
    with Cluster(masters=getattr(request.module, "MASTERS", 1)) as running:
        yield running
