"""The module muster.cluster.snapshot."""

from ..module_utils.task import Task, run_module

DOCUMENTATION = """
module: snapshot
short_description: Manage a snapshot of a Muster instance
description:
  - Creates or removes a named snapshot. An existing one is kept as it is.
author: The Muster authors
extends_documentation_fragment:
  - muster.cluster.common
  - muster.cluster.common.module
options:
  name:
    description: The snapshot's name.
    type: str
    required: true
  instance:
    description: The instance's full name. A short name is not expanded.
    type: str
    required: true
"""

EXAMPLES = """
- name: Take a snapshot before the upgrade
  muster.cluster.snapshot:
    instance: web1
    name: before-upgrade
"""

RETURN = """
job:
  description: The ID of the job, which in check mode is a dry run.
  type: int
  returned: if a job was submitted
"""

OPTIONS = {"instance": {"type": "str", "required": True}}


def manage_snapshot(task: Task) -> None:
    from muster import Refused, v1

    name, owner = task.params["name"], task.params["instance"]
    # Unlike a listing or an operation, a plan does not take `web` for `web.example.org`. This one is only read.
    plan = task.client.plan_instance({"name": owner}, absent=True)
    if not plan.HasField("instance"):
        missing = f"there is no instance with the full name {owner}"
        if not task.absent:
            raise Refused(f"cannot create snapshot {name}: {missing}", "not_found", "instance", owner)
        task.warn([missing])
        return
    instance = plan.instance
    exists = any(snapshot.name == name for snapshot in instance.snapshots)
    if exists != task.absent:
        return
    operation = (v1.SnapshotRemove if exists else v1.SnapshotCreate)(instance=instance.name, name=name)
    # If the instance is renamed or removed meanwhile, its name may expand to another one's.
    job_id = task.client.submit(operation, uuid=instance.uuid, **task.job_options)
    job = task.client.wait(job_id, timeout=task.timeout)
    values = {"instance": instance.name}
    task.record(job, values if exists else None, None if exists else values)


if __name__ == "__main__":
    run_module(OPTIONS, manage_snapshot)
