"""The package's exceptions, and their construction from finished jobs."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from textwrap import indent

from muster import v1


class Error(Exception):
    """Base class of the package's exceptions."""

    job_id: int | None = None
    """The job concerned, if one is known to exist."""
    job: v1.Job | None = None
    """That job, if it has ended."""
    info: v1.ErrorInfo | None = None
    """The standard reason, domain and metadata, if the master has sent them."""

    def __str__(self) -> str:
        # The output of a script must not control the user's terminal.
        return re.sub(r"[\x00-\x08\x0b-\x1f\x7f-\x9f]", lambda found: ascii(found[0])[1:-1], super().__str__())


class UsageError(Error):
    """An argument, environment variable or local file that cannot be used."""


class Unreachable(Error):
    """The absence of a master."""

    request_id: str | None = None
    """Set if a submission may have been accepted. Repeating it with this ID creates no second job."""


class Timeout(Error):
    """The end of a wait. The job continues."""


class EventsLost(Error):
    """A gap in the event stream."""


class JobFailed(Error):
    """A job that failed while it ran, or was canceled."""


class Refused(Error):
    """The master's refusal of a call, a plan or a job, with a stable reason."""

    def __init__(self, message: str, reason: str = "", object_kind: str = "", object_name: str = "") -> None:
        super().__init__(message)
        self.reason = reason or "other"
        self.object_kind = object_kind
        self.object_name = object_name


@dataclass(frozen=True)
class Objection:
    """One pre hook's denial. `script` is empty if the node could not run its hooks."""

    node: str
    script: str
    output: str

    def __str__(self) -> str:
        source = f"{self.script} on {self.node}" if self.script else self.node
        return f"{source}: {self.output or '(no output)'}"


class Denied(Error):
    """A denial by pre hooks. `node`, `script` and `output` are those of the first objection."""

    def __init__(self, message: str, objections: Sequence[Objection] = ()) -> None:
        super().__init__("\n".join([message, *(indent(str(objection), "  ") for objection in objections)]))
        self.objections = tuple(objections)
        first = objections[0] if objections else Objection("", "", "")
        self.node, self.script, self.output = first.node, first.script, first.output


class CallDenied(Denied, Refused):
    """A denial by hooks of a call that is no job. It is also a `Refused`, with the reason `permission_denied`."""

    def __init__(self, message: str, objections: Sequence[Objection] = ()) -> None:
        super().__init__(message, objections)
        # The master's message quotes the objections already.
        self.args = (message,)
        self.reason = "permission_denied"


def refusal(message: str, cause: v1.ErrorCause) -> Refused:
    return Refused(message, cause.reason, cause.object_kind, cause.object_name)


def plan_error(refused: v1.PlanRefusal) -> Refused:
    error = refusal(refused.message, refused.cause)
    error.info = refused.info if refused.HasField("info") else None
    return error


def job_error(job: v1.Job) -> Error:
    """Returns the exception for a job that has ended without success."""
    ending = "canceled" if job.status == v1.JOB_STATUS_CANCELED else "failed"
    message = f"{job.title} (job {job.id}): {job.error.message or ending}"
    error: Error
    if job.error.objections or job.error.kind == v1.ERROR_KIND_DENIED:
        error = Denied(message, _objections(job.error.objections))
    elif job.error.HasField("cause") or job.error.kind == v1.ERROR_KIND_REFUSED:
        error = refusal(message, job.error.cause)
    else:
        error = JobFailed(message)
    error.job_id, error.job = job.id, job
    error.info = job.error.info if job.error.HasField("info") else None
    return error


def _objections(objections: Sequence[v1.Objection]) -> list[Objection]:
    # The master sends identical output only once.
    scripts = {(objection.node, objection.script.name): objection.script for objection in objections}
    converted = []
    for objection in objections:
        script = scripts.get((objection.script.same_as, objection.script.name), objection.script)
        parts = [_text(script.stdout), _text(script.stderr), objection.reason]
        converted.append(Objection(objection.node, script.name, "\n".join(filter(None, parts))))
    return converted


def _text(output: v1.Captured) -> str:
    gap = b"\n[...]\n" if output.total_bytes > len(output.head) + len(output.tail) else b""
    return (output.head + gap + output.tail).decode(errors="replace").strip()
