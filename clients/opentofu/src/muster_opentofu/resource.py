"""The interface of a resource type, and the parts that all types share."""

from abc import ABC, abstractmethod
from contextlib import suppress
from typing import ClassVar

import muster
from muster import v1
from tf.schema import Attribute
from tf.types import Unknown
from tf.utils import Diagnostics

from .provider import Provider
from .values import State, is_known


class PartialFailure(muster.Error):
    """A failed creation that has left an object, with the state to record."""

    def __init__(self, message: str, state: State) -> None:
        super().__init__(message)
        self.state = state


class Resource(ABC):
    """One object during one call. After a `muster.Error`, its state stays as it was.

    OpenTofu repeats `plan_create` and `plan_update` just before it applies them, and known values must then be the
    same. So the planned state should follow from the prior state and the configuration, not from the cluster.
    """

    kind: ClassVar[str]
    attributes: ClassVar[list[Attribute]]

    def __init__(self, provider: Provider, name: object, configured: list[str]) -> None:
        self.provider = provider
        self.title = f"{self.kind} {name if is_known(name) else '(name not known yet)'}"
        self.configured = configured
        """The arguments that were set in the last apply; none after an import."""
        self.replaced_by: list[str] = []
        """The attributes whose planned change forces a replacement."""
        self.is_unchecked = False
        self.is_planning = False
        """Whether the call plans a creation or a change, which OpenTofu also does before a destroy."""
        self.diagnostics = Diagnostics()

    @abstractmethod
    def find(self, name: str) -> State | None:
        """Returns the state of the object with this name, as for an import."""

    @abstractmethod
    def read(self, state: State) -> State | None:
        """Refreshes a state. Returns None only if the master says that the object does not exist."""

    @abstractmethod
    def check_create(self, config: State) -> None:
        """Runs a creation as a dry run. All values are known, and the name is free."""

    @abstractmethod
    def plan_update(self, prior: State, config: State) -> State:
        """Returns the planned state, after a dry run if anything changes."""

    @abstractmethod
    def plan_destroy(self, prior: State) -> None:
        """Runs the removal as a dry run."""

    @abstractmethod
    def create(self, planned: State) -> State:
        """Creates the object, and never adopts an existing one."""

    @abstractmethod
    def update(self, prior: State, planned: State) -> State:
        """Changes the object in place."""

    @abstractmethod
    def destroy(self, prior: State) -> None:
        """Removes the object with the state's UUID, if it still exists."""

    @classmethod
    def complete(cls, values: State) -> State:
        """Returns a state with exactly the schema's attributes."""
        return {attribute.name: values.get(attribute.name) for attribute in cls.attributes}

    def plan_create(self, config: State) -> State:
        """Checks a creation, which may be the second half of a replacement: OpenTofu does not tell."""
        can_ask = self.provider.is_connected and is_known(config["name"])
        if can_ask and (existing := self.find(config["name"])):
            if existing["id"] in self.provider.ids_in_state:
                self.check_replace(existing, config)
                self.warn_unchecked(f"The new {self.kind} can be checked only after the old one has been destroyed.")
            elif self.configured:
                # Only the first plan of a replacement has private data. Its apply would destroy the old object in vain.
                raise self.already_exists(config["name"])
            else:
                # With create_before_destroy, OpenTofu deposes the old object and then repeats this call. It restores
                # that object if the creation fails, but not if this call does.
                self.warn_refused(self.already_exists(config["name"]))
        elif can_ask and is_known(config):
            self.check_create(config)
        else:
            self.warn_unknown(config)
        return config | {item.name: Unknown for item in self.attributes if item.computed and config[item.name] is None}

    def check_replace(self, existing: State, config: State) -> None:
        """Checks what can be checked while the old object has the name."""
        self.plan_destroy(existing)

    def already_exists(self, name: str) -> muster.Refused:
        return muster.Refused(f"{self.kind} {name} already exists", "already_exists", self.kind, name)

    def explain(self, error: muster.Error) -> str:
        """Returns an error's message, with the next step if that is specific to OpenTofu."""
        match error:
            case muster.Refused(reason="already_exists", object_kind=self.kind):
                advice = (
                    "Choose another name. If an interrupted apply has created it, import it with this resource's "
                    f"address:\n  tofu import muster_{self.kind}.NAME {error.object_name}\n"
                    "To replace it under the same name, remove create_before_destroy."
                )
            case muster.Refused(reason="conflict"):
                advice = "It has changed since OpenTofu read it. Make a new plan, without -refresh=false."
            case muster.Refused(reason="immutable"):
                advice = "Restore the value in the configuration. To replace or destroy it, run tofu taint first."
            case muster.Denied() | muster.Refused(reason="quota_exceeded") if self.is_planning:
                advice = "If this stops tofu destroy, add -refresh=false."
            case _:
                return str(error)
        return f"{error}\n\n{advice}"

    def warn(self, summary: str, detail: str) -> None:
        # OpenTofu hides most warnings that share a summary, so each summary names its object.
        self.diagnostics.add_warning(f"{summary}: {self.title}", detail)

    def warn_unchecked(self, cause: str) -> None:
        self.is_unchecked = True
        self.warn("Not checked until apply", cause)

    def warn_refused(self, refusal: muster.Refused) -> None:
        self.warn_unchecked(f"{self.explain(refusal)}\n\nThe apply fails unless another change resolves this first.")

    def warn_unknown(self, config: State) -> None:
        unknown = ", ".join(name for name, value in config.items() if not is_known(value))
        self.warn_unchecked(f"Not known yet: {unknown or 'the arguments of the provider'}.")

    def show_warnings(self, warnings: list[str], job: v1.Job | None) -> None:
        """Shows the given warnings and those of a job. A failure to fetch them must not hide the job's success."""
        with suppress(muster.Error):
            warnings = warnings + (self.provider.client.warnings(job) if job else [])
        if warnings:
            self.warn("From the cluster", "\n".join(dict.fromkeys(warnings)))
