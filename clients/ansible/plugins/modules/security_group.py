"""The module muster.cluster.security_group."""

from ..module_utils.task import Task, run_module

DOCUMENTATION = """
module: security_group
short_description: Manage a Muster security group
description:
  - Creates, changes or removes a list of firewall rules.
  - Attach it with the key C(security_groups) of a NIC, or with the option of that name of a network.
author: The Muster authors
extends_documentation_fragment:
  - muster.cluster.common
  - muster.cluster.common.module
options:
  name:
    description: The group's name, which is C(PROJECT.NAME) for a group of a project.
    type: str
    required: true
  rules:
    description: All its rules, in any order. If omitted, they are neither compared nor changed.
    type: list
    elements: str
"""

EXAMPLES = """
- name: Let the web servers reach the database
  muster.cluster.security_group:
    name: shop.db
    rules:
      - in tcp/5432 from group:shop.web
      - out any to any
"""

RETURN = """
security_group:
  description: Its C(name), C(rules), C(uuid) and C(serial).
  type: dict
  returned: if it exists after the task
steps:
  description: The planned operations, in words.
  type: list
  elements: str
  returned: success
job:
  description: The ID of the job, which in check mode is a dry run.
  type: int
  returned: if a job was submitted
"""

OPTIONS = {"rules": {"type": "list", "elements": "str"}}


def manage_security_group(task: Task) -> None:
    from muster import describe

    description = task.description(OPTIONS)
    plan = task.client.plan_security_group(description, absent=task.absent)
    if task.apply(plan):
        # A second plan has the new state.
        plan = task.client.plan_security_group(description, absent=task.absent)
    if plan.HasField("current_security_group"):
        facts = {"uuid": plan.security_group.uuid, "serial": plan.security_group.serial}
        task.result["security_group"] = describe(plan.current_security_group) | facts


if __name__ == "__main__":
    run_module(OPTIONS, manage_security_group)
