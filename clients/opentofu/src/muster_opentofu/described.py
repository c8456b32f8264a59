"""The life cycle of instances, networks and security groups, whose changes the master plans from a description."""

from abc import abstractmethod
from collections.abc import Collection
from contextlib import suppress
from typing import ClassVar

import muster
from muster import v1
from tf.schema import Attribute
from tf.types import TfType, Unknown

from .devices import DEVICE_LISTS, follows_rename
from .edits import changed_values, merged, overwritten, without_resets
from .refresh import refreshed
from .resource import PartialFailure, Resource
from .values import State, is_known, resolve, without_nulls

# Jobs of the master, such as a resync, can change an object between two calls.
READ_ATTEMPTS_MAX = 5


def field(name: str, kind: TfType, description: str) -> Attribute:
    """Declares an argument that has the cluster's value while the configuration omits it."""
    return Attribute(name, kind, description, optional=True, computed=True)


class Described(Resource):
    """An object that is read and changed through PlanChange."""

    fields: ClassVar[list[str]]
    """The fields of its description."""

    @abstractmethod
    def ask(self, description: State, options: State, uuid: str | None, *, absent: bool = False) -> v1.ChangePlan:
        """Calls PlanChange. `options` has the other arguments, and as `previous` the description before an edit."""

    @abstractmethod
    def current(self, plan: v1.ChangePlan) -> State:
        """Returns the description and the outputs of a plan's object, or nothing if it does not exist."""

    @abstractmethod
    def may_pass_later(self, plan: v1.ChangePlan, refusal: muster.Refused) -> bool:
        """Tells whether another resource of the same apply may remove the cause of a refusal."""

    def find(self, name: str) -> State | None:
        # Only a removal can be planned from the name alone.
        current = self.current(self.ask({"name": name}, {}, None, absent=True))
        return self.complete(refreshed({}, current, [], [])) if current else None

    def read(self, state: State) -> State | None:
        # With ignore_changes, the state keeps a map or user_data that the configuration has dropped.
        compared = [item.name for item in self.attributes if not item.computed or item.name in self.configured]
        description = self._description({name: state.get(name) for name in compared})
        plan = self._ask_if_exists(description, state["id"], absent=False)
        if plan is None:
            return None
        # Those of a plan with differences appear with its dry run.
        if plan.action == "none":
            self.show_warnings(list(plan.warnings), None)
        return self.complete(refreshed(state, self.current(plan), description, plan.differences))

    def check_create(self, config: State) -> None:
        self._dry_run(self._plan_creation(config), {})

    def check_replace(self, existing: State, config: State) -> None:
        # The call fails for a malformed value, which would otherwise be found only after the removal.
        known = {name: value for name, value in config.items() if is_known(value)}
        self.ask(self._description(known), {}, existing["id"])
        super().check_replace(existing, config)

    def plan_update(self, prior: State, config: State) -> State:
        kept = [item.name for item in self.attributes if item.computed and config[item.name] is None]
        changes = {name: value for name, value in config.items() if name not in kept and value != prior[name]}
        if not changes:
            return prior
        if is_known(config):
            configured = [name for name in self.configured if config.get(name) is not None]
            plan = self._plan_change(prior, prior | changes, configured)
            if plan.action == "none" and all(self._is_canonical(name, prior, plan) for name in changes):
                return prior
            self._dry_run(plan, prior)
        else:
            self.warn_unknown(config)
        return prior | changes | {"serial": Unknown}

    def plan_destroy(self, prior: State) -> None:
        if plan := self._ask_if_exists({"name": prior["name"]}, prior["id"], absent=True):
            self._dry_run(plan, prior)

    def create(self, planned: State) -> State:
        plan = self._plan_creation({name: value for name, value in planned.items() if is_known(value)})
        try:
            job = self._run(plan, {}, dry_run=False)
        except muster.Error as error:
            if error.job and (uuid := error.job.result.get("uuid")):
                # Without the desired values: a refresh fills in the real ones.
                state = self.complete({"id": uuid, "name": planned["name"]})
                advice = "It exists, and is marked as tainted. To keep it, run tofu untaint before the next apply."
                raise PartialFailure(f"{error}\n\n{advice}", state) from error
            raise
        assert job is not None, "a creation has a job"
        return self._reached(planned | {"id": job.result["uuid"]})

    def update(self, prior: State, planned: State) -> State:
        # OpenTofu has just repeated `plan_update`, which checked the change against the other arguments.
        self._run(self._plan_change(prior, planned, configured=[]), prior, dry_run=False)
        return self._reached(planned)

    def destroy(self, prior: State) -> None:
        if plan := self._ask_if_exists({"name": prior["name"]}, prior["id"], absent=True):
            self._run(plan, prior, dry_run=False)

    def _plan_change(self, prior: State, planned: State, configured: Collection[str]) -> v1.ChangePlan:
        """Asks for only the changes that OpenTofu shows, and only if their old values are still as it showed them.

        The plan's job carries its differences, so the master refuses what changes after this call. The `configured`
        arguments that stay as they are go with the request, so that the master refuses a change that contradicts them.
        """
        old = self._description(prior)
        changes = changed_values(old, self._description(planned))
        before = without_resets({name: value for name, value in old.items() if name in changes or name in configured})
        # The state has every key of a list that no apply has set, and the configuration has deleted none of those.
        edited_lists = [name for name in DEVICE_LISTS if name in changes and name in before and name in self.configured]
        for _ in range(READ_ATTEMPTS_MAX):
            drift = self.ask(before, {}, prior["id"])
            now = refreshed(before, self.current(drift), before, drift.differences)
            drifted = {difference.field for difference in drift.differences}
            after = merged({name: value for name, value in before.items() if name not in drifted}, changes)
            plan = self.ask(after, planned | {"previous": {name: now[name] for name in edited_lists}}, prior["id"])
            if self.current(plan)["serial"] != now["serial"]:
                continue
            outside = list(drift.differences)
            if now["serial"] == prior["serial"]:
                # The same apply may have renamed a network, which changes no instance.
                outside = [it for it in outside if not follows_rename(it, after.get("nics", []))]
            if paths := overwritten(before, outside, plan.differences):
                raise muster.Refused(f"the plan did not show an outside change of {', '.join(paths)}", "conflict")
            return plan
        raise muster.Refused("other jobs keep changing it", "conflict")

    def _description(self, values: State) -> State:
        """Returns the fields that are set."""
        return {name: value for name, value in without_nulls(values).items() if name in self.fields}

    def _is_canonical(self, name: str, prior: State, plan: v1.ChangePlan) -> bool:
        """Tells whether the state has the master's spelling of an argument, as after an import."""
        return name not in self.configured and prior[name] is not None and prior[name] == self.current(plan).get(name)

    def _ask_if_exists(self, description: State, uuid: str, *, absent: bool) -> v1.ChangePlan | None:
        try:
            return self.ask(description, {}, uuid, absent=absent)
        except muster.Refused as refusal:
            if (refusal.reason, refusal.object_kind) == ("not_found", self.kind):
                return None
            raise

    def _plan_creation(self, config: State) -> v1.ChangePlan:
        plan = self.ask(self._description(config), config, None)
        if self.current(plan):
            raise self.already_exists(config["name"])
        return plan

    def _dry_run(self, plan: v1.ChangePlan, prior: State) -> None:
        try:
            self._run(plan, prior, dry_run=True)
        except muster.Refused as refusal:
            # An error for lack of room would also stop tofu destroy, which first plans the whole configuration.
            if refusal.reason != "no_capacity" and not self.may_pass_later(plan, refusal):
                raise
            self.warn_refused(refusal)
        if plan.restarts and plan.action != "delete":
            self.warn("Stops or restarts a guest", "\n".join(step.title for step in plan.steps if step.restarts))
        if plan.destroys_data:
            self.warn("Destroys data", "\n".join(step.title for step in plan.steps if step.destroys_data))

    def _run(self, plan: v1.ChangePlan, prior: State, *, dry_run: bool) -> v1.Job | None:
        """Runs a plan's job. It destroys data or stops a guest only if the object is as OpenTofu's plan saw it."""
        serial = None
        if not prior:
            serial = 0
        elif plan.destroys_data or plan.restarts:
            serial = prior["serial"]
            if serial is None:
                raise muster.Refused(f"the state of {self.title} is incomplete", "conflict")
        self.provider.check_not_stopping()
        timeout = self.provider.job_timeout
        reason = self.provider.reason
        job = self.provider.client.apply(plan, dry_run=dry_run, reason=reason, serial=serial, timeout=timeout)
        self.show_warnings(list(plan.warnings), job)
        return job

    def _reached(self, planned: State) -> State:
        """Adds the outputs after a successful job. An error here would taint a good object, or lose it."""
        with suppress(muster.Error):
            return resolve(planned, self.current(self.ask({"name": planned["name"]}, {}, planned["id"])))
        self.warn("Outputs are missing", "The job has succeeded, but reading the result failed. Run tofu apply again.")
        return resolve(planned, {})
