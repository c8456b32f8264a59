"""The manual's installations in new environments, each running its first example while the master dies."""

import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from harness import PIP_OFFLINE, code_block, copy_checkout, run, wait_for
from relay import Lost, Relay

MASTERS = 3
COMMIT = "git init -q; git add .; git -c user.name=test -c user.email=test@example.org commit -qm test\n"


@pytest.fixture(scope="module", autouse=True)
def image(cluster):
    cluster.add_image("debian13")


@pytest.fixture(scope="module", params=["wheel", "git"])
def python(request, tmp_path_factory):
    home = tmp_path_factory.mktemp(request.param)
    # The tests' own pip fills the new environment, which saves the seconds that installing another pip takes.
    run([sys.executable, "-m", "venv", "--without-pip", home / "venv"])
    (home / "venv/bin/pip").symlink_to(Path(sys.executable).with_name("pip"))
    env = PIP_OFFLINE | {"PIP_PYTHON": home / "venv/bin/python", "GIT_CONFIG_GLOBAL": "/dev/null"}
    scripts = {
        "wheel": code_block("automation/python.md", "pip wheel") + code_block("automation/python.md", ".whl"),
        "git": COMMIT + code_block("automation/python.md", "git+file"),
    }
    checkout = copy_checkout(home / "checkout")
    run(f". ../venv/bin/activate\n{scripts[request.param]}", cwd=checkout, env=env)
    assert not list(checkout.rglob("*_pb2*"))
    [package] = home.glob("venv/lib/*/site-packages/muster")
    assert (package / "py.typed").exists() and (package / "v1/job_pb2.pyi").exists()
    return home / "venv/bin/python"


def create_web1(python, env):
    result = run([python, "-I", "-c", code_block("automation/python.md", "plan_instance")], env=env)
    assert "done in job" in result.stdout


@contextmanager
def exactly_one_creation(cluster):
    old_master, last_job = cluster.master(), cluster.jobs()[-1]["id"]
    try:
        with cluster.held("instance-add-pre.d") as pre, cluster.held("instance-add-post.d") as post:
            post.open()
            yield pre
        assert cluster.master() != old_master
        jobs = [job for job in cluster.jobs() if job["id"] > last_job and "web1" in job["summary"]]
        assert [(job["op_id"], job["status"]) for job in jobs] == [
            ("OP_INSTANCE_APPLY", "success"),
            ("OP_INSTANCE_ADD", "success"),
        ]
        [web1] = cluster.instances().values()
        assert web1["project"] == "shop"
        for runs in pre.runs(), post.runs():
            assert web1["pnode"] in runs and len(runs) == len(set(runs))
        assert len(list(cluster.dir.glob("node*/state/node/guests/*.json"))) == 1
    finally:
        cluster.gnt("instance remove -f web1", exits=None)


def test_takeover_during_the_job_creates_one_guest(cluster, python):
    env = cluster.team("shop")
    with ThreadPoolExecutor() as pool, exactly_one_creation(cluster) as gate:
        program = pool.submit(create_web1, python, env)
        wait_for("the pre hook", lambda: gate.runs() or program.done())
        assert not program.done(), program.result()
        with cluster.dead_master():
            gate.open()
            program.result()


def test_takeover_with_a_lost_submit_answer_creates_one_guest(cluster, python):
    token = cluster.team("shop")["MUSTER_TOKEN_FILE"]
    survivor = min(set(cluster.nodes) - {cluster.master()})

    def lose_answer_and_master(method, response):
        if method == "Submit" and relay.calls.count("Submit") == 1:
            wait_for("the pre hook", gate.runs)
            outage.enter_context(cluster.dead_master())
            gate.open()
            raise Lost
        return response

    with (
        exactly_one_creation(cluster) as gate,
        ExitStack() as outage,
        Relay(cluster, lose_answer_and_master, survivor) as relay,
    ):
        create_web1(python, {"MUSTER_SOCKET": relay.socket, "MUSTER_TOKEN_FILE": token})
        assert relay.calls.count("Submit") >= 2
