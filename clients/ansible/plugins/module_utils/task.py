"""The frame of every module: common options, the connection, results and errors."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import asdict
from typing import TYPE_CHECKING, Any

from ansible.module_utils.basic import AnsibleModule

from .connection import CONNECTION_OPTIONS, connect, import_problem

if TYPE_CHECKING or not import_problem():
    import muster

COMMON_OPTIONS = {
    **CONNECTION_OPTIONS,
    "name": {"type": "str", "required": True},
    "state": {"type": "str", "choices": ["present", "absent"], "default": "present"},
    "reason": {"type": "str", "default": ""},
    "wait_timeout": {"type": "float", "default": 3600},
}


class Task:
    """One run of a module, with the result so far."""

    def __init__(self, module: AnsibleModule, client: muster.Client) -> None:
        self.module, self.client = module, client
        self.params: dict[str, Any] = module.params
        self.absent: bool = self.params["state"] == "absent"
        self.timeout: float = self.params["wait_timeout"]
        self.job_options: dict[str, Any] = {"dry_run": module.check_mode, "reason": self.params["reason"]}
        self.result: dict[str, Any] = {"changed": False}

    def description(self, fields: Iterable[str]) -> dict[str, object]:
        return {field: self.params[field] for field in ("name", *fields)}

    def apply(self, plan: muster.v1.ChangePlan) -> bool:
        """Runs a plan, and returns whether that has changed the cluster."""
        steps = [step.title for step in plan.steps]
        self.result.update(steps=steps, restarts=plan.restarts, destroys_data=plan.destroys_data)
        self.warn(plan.warnings)
        job = self.client.apply(plan, timeout=self.timeout, **self.job_options)
        if job is None:
            return False
        before = {change.path: change.current for change in plan.differences if change.HasField("current")}
        after = {change.path: change.desired for change in plan.differences if change.HasField("desired")}
        self.record(job, None if plan.action == "create" else before, None if plan.action == "delete" else after)
        return not job.dry_run

    def record(self, job: muster.v1.Job, before: Mapping[str, str] | None, after: Mapping[str, str] | None) -> None:
        """Adds a successful job to the result. `None` stands for an object that does not exist."""
        self.result.update(changed=True, job=job.id, diff={})
        for side, values in (("before", before), ("after", after)):
            self.result["diff"][side] = {"state": "absent"} if values is None else {"state": "present", **values}
            self.result["diff"][f"{side}_header"] = self.params["name"]
        self.warn(self.client.warnings(job))

    def record_failure(self, job: muster.v1.Job) -> None:
        """Reports a change if some steps of a failed job have taken effect."""
        with suppress(muster.Error):
            steps = [self.client.job(child) for child in job.child_jobs] or [job]
            self.result["changed"] = any(step.committed and not step.dry_run for step in steps)

    def warn(self, warnings: Iterable[str]) -> None:
        for warning in warnings:
            self.module.warn(warning)


def run_module(options: Mapping[str, object], action: Callable[[Task], None]) -> None:
    module = AnsibleModule(argument_spec={**COMMON_OPTIONS, **options}, supports_check_mode=True)
    if problem := import_problem():
        module.fail_json(msg=problem)
    for name in ("connect_timeout", "wait_timeout"):
        if not (module.params[name] or 0) > 0:
            module.fail_json(msg=f"invalid {name} {module.params[name]}: expected a positive number of seconds")
    try:
        client = connect(module.params)
    except muster.Error as error:
        module.fail_json(**_failure(error))
    with client:
        task = Task(module, client)
        try:
            action(task)
        except muster.Error as error:
            if error.job:
                task.record_failure(error.job)
            module.fail_json(**task.result | _failure(error))
    module.exit_json(**task.result)


def _failure(error: muster.Error) -> dict[str, Any]:
    result: dict[str, Any] = {"msg": str(error)}
    if error.job_id:
        result["job"] = error.job_id
    if isinstance(error, muster.Refused):
        result.update(reason=error.reason, object_kind=error.object_kind, object_name=error.object_name)
    if isinstance(error, muster.Denied):
        result["objections"] = [asdict(objection) for objection in error.objections]
    return result
