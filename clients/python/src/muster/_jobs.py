"""Submits and follows jobs, across changes of the master."""

import uuid
from collections import Counter
from collections.abc import Iterator

from google.protobuf.message import Message

from muster import v1
from muster._connection import Connection
from muster._errors import Error, Timeout, Unreachable, UsageError, job_error
from muster._settings import parent_job

_OPERATION_FIELDS = {field.message_type: field.name for field in v1.Operation.DESCRIPTOR.fields}


def new_request(
    operation: Message,
    *,
    dry_run: bool = False,
    reason: str = "",
    serial: int | None = None,
    uuid: str | None = None,
    request_id: str = "",
) -> v1.SubmitRequest:
    """Wraps an operation, or copies a request, and adds the options that are set."""
    request = v1.SubmitRequest(parent_job=parent_job())
    if isinstance(operation, v1.SubmitRequest):
        request.MergeFrom(operation)
    elif isinstance(operation, v1.Operation):
        request.operation.CopyFrom(operation)
    elif isinstance(operation, Message) and operation.DESCRIPTOR in _OPERATION_FIELDS:
        getattr(request.operation, _OPERATION_FIELDS[operation.DESCRIPTOR]).CopyFrom(operation)
    else:
        raise UsageError(f"cannot submit a {type(operation).__name__}: expected an operation, such as v1.InstanceStart")
    request.MergeFrom(v1.SubmitRequest(dry_run=dry_run, reason=reason, request_id=request_id))
    if serial is not None or uuid is not None:
        try:
            request.precondition.MergeFrom(v1.Precondition(serial=serial, uuid=uuid))
        except (TypeError, ValueError) as error:
            raise UsageError(f"invalid precondition serial={serial!r}, uuid={uuid!r}: {error}") from None
    return request


def submit(connection: Connection, request: v1.SubmitRequest) -> int:
    request.request_id = request.request_id or str(uuid.uuid4())
    try:
        return connection.call(v1.OperationService.Submit, request).job_id
    except Unreachable as error:
        error.args = (f"{error}; it may have accepted the job, with the request ID {request.request_id}",)
        error.request_id = request.request_id
        raise


def follow(connection: Connection, job_id: int, deadline: float) -> Iterator[v1.JobEvent]:
    request, replay = v1.FollowJobRequest(id=job_id, parent_job=parent_job()), _ReplayFilter()
    try:
        for index, event in connection.stream(v1.JobService.FollowJob, request, deadline):
            if replay.is_new(index, event):
                yield event
            if event.HasField("done"):
                return
        raise Timeout("the wait has timed out")
    except Error as error:
        if isinstance(error, Timeout | Unreachable):
            error.args = (f"{error}; job {job_id} is not canceled: follow it with gnt-job watch {job_id}",)
        error.job_id = job_id
        raise


def wait(connection: Connection, job_id: int, deadline: float) -> v1.Job:
    [job] = (event.done for event in follow(connection, job_id, deadline) if event.HasField("done"))
    if job.status != v1.JOB_STATUS_SUCCESS:
        raise job_error(job)
    return job


def run(connection: Connection, request: v1.SubmitRequest, deadline: float) -> v1.Job:
    request.will_wait = True
    return wait(connection, submit(connection, request), deadline)


class _ReplayFilter:
    """Filter for what each new stream repeats: the job's whole log, and its present status and progress."""

    def __init__(self) -> None:
        self._delivered: Counter[bytes] = Counter()
        self._in_stream: Counter[bytes] = Counter()
        self._latest: dict[str | None, bytes] = {}

    def is_new(self, index: int, event: v1.JobEvent) -> bool:
        if index == 0:
            self._in_stream.clear()
        kind, content = event.WhichOneof("event"), event.SerializeToString()
        if kind == "status" or event.progress.HasField("percent") or event.progress.HasField("copy"):
            previous, self._latest[kind] = self._latest.get(kind), content
            return content != previous
        # A log can have equal entries, so they are counted.
        self._in_stream[content] += 1
        if self._in_stream[content] <= self._delivered[content]:
            return False
        self._delivered[content] += 1
        return True
