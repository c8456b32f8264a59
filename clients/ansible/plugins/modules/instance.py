"""The module muster.cluster.instance."""

from ..module_utils.task import Task, run_module

DOCUMENTATION = """
module: instance
short_description: Manage a Muster instance
description:
  - Creates, changes or removes an instance. The master computes the differences, and applies them as one job.
  - An omitted option is neither compared nor changed.
author: The Muster authors
extends_documentation_fragment:
  - muster.cluster.common
  - muster.cluster.common.module
options:
  name:
    description: The full name. A short name is not expanded.
    type: str
    required: true
  project:
    description: Its project.
    type: str
  os:
    description: An image, an OS definition or V(none). A new instance needs it, and a change reinstalls.
    type: str
  disk_template:
    description: The disk template, such as V(file).
    type: str
  node:
    description: The primary node. Without it, a migration or recovery is not a difference.
    type: str
  memory:
    description: A size such as V(2G). A plain number is MiB.
    type: str
  vcpus:
    description: The number of virtual CPUs.
    type: int
  running:
    description: Whether it should run. A new instance is started by default.
    type: bool
  protected:
    description: Whether it has delete protection.
    type: bool
  disks:
    description: All disks in order, with the keys C(size), C(name), C(pool) and C(mode).
    type: list
    elements: dict
  nics:
    description: All NICs in order, with the keys C(network), C(ip), C(mac), C(name) and the NIC parameters.
    type: list
    elements: dict
  hv_params:
    description: Hypervisor parameters. The value V(default) removes an override.
    type: dict
  be_params:
    description: Backend parameters, as for O(hv_params).
    type: dict
  os_params:
    description: OS parameters, as for O(hv_params).
    type: dict
  tags:
    description: All its tags.
    type: list
    elements: str
  ssh_keys:
    description: All public SSH keys of its cloud-init seed.
    type: list
    elements: str
  user_data:
    description: User data for cloud-init. It is never logged or returned.
    type: str
  notes:
    description: Free text.
    type: str
  allow_restart:
    description: Lets a change restart the guest. Otherwise it waits for the next start if it can, or is refused.
    type: bool
    default: false
  allow_data_loss:
    description: Permits the removal of a disk and a change of O(os). O(state=absent) does not need it.
    type: bool
    default: false
"""

EXAMPLES = """
- name: Run a web server
  muster.cluster.instance:
    name: web1
    os: debian13
    memory: 512M
    disks:
      - size: 4G
    tags: [web]
"""

RETURN = """
instance:
  description: Its description with the keys of the options, and its C(uuid), C(serial) and C(status).
  type: dict
  returned: if it exists after the task
steps:
  description: The planned operations, in words.
  type: list
  elements: str
  returned: success
restarts:
  description: Whether a step stops or restarts the guest.
  type: bool
  returned: success
destroys_data:
  description: Whether a step destroys data.
  type: bool
  returned: success
job:
  description: The ID of the job, which in check mode is a dry run.
  type: int
  returned: if a job was submitted
"""

FIELDS: dict[str, object] = {
    "project": {"type": "str"},
    "os": {"type": "str"},
    "disk_template": {"type": "str"},
    "node": {"type": "str"},
    "memory": {"type": "str"},
    "vcpus": {"type": "int"},
    "running": {"type": "bool"},
    "protected": {"type": "bool"},
    "disks": {"type": "list", "elements": "dict"},
    "nics": {"type": "list", "elements": "dict"},
    "hv_params": {"type": "dict"},
    "be_params": {"type": "dict"},
    "os_params": {"type": "dict"},
    "tags": {"type": "list", "elements": "str"},
    "ssh_keys": {"type": "list", "elements": "str"},
    "user_data": {"type": "str", "no_log": True},
    "notes": {"type": "str"},
}
PERMISSIONS = {name: {"type": "bool", "default": False} for name in ("allow_restart", "allow_data_loss")}
OPTIONS = FIELDS | PERMISSIONS


def manage_instance(task: Task) -> None:
    from muster import describe

    description = task.description(FIELDS)
    permissions = {name: task.params[name] for name in PERMISSIONS}
    plan = task.client.plan_instance(description, absent=task.absent, **permissions)
    if task.apply(plan):
        # A second plan has the new state.
        plan = task.client.plan_instance(description, absent=task.absent, **permissions)
    if plan.HasField("current_instance"):
        facts = {"uuid": plan.instance.uuid, "serial": plan.instance.serial, "status": plan.instance.status}
        task.result["instance"] = describe(plan.current_instance) | facts


if __name__ == "__main__":
    run_module(OPTIONS, manage_instance)
