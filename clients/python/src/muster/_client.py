"""The public interface: `connect` and `Client`. All timeouts are in seconds."""

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Self

from google.protobuf.message import Message

from muster import _events, _images, _jobs, v1
from muster._connection import Connection, deadline_after
from muster._descriptions import to_message
from muster._errors import plan_error
from muster._method import Request, Response, Unary
from muster._settings import FilePath, resolve

JOB_TIMEOUT_S = 3600.0


def connect(
    master: str | Sequence[str] | None = None,
    *,
    token: str | None = None,
    token_file: FilePath | None = None,
    ca: FilePath | None = None,
    cert: FilePath | None = None,
    key: FilePath | None = None,
    timeout: float = 60.0,
) -> "Client":
    """Finds the master, and connects to it. Omitted arguments come from the environment, as for `gnt`.

    `master` has one or more candidates, as HOST:PORT or as absolute paths of sockets. `timeout` limits each attempt
    at a call, and the time for which a failed call is retried.
    """
    connection = Connection(resolve(master, token, token_file, ca, cert, key), timeout)
    connection.open()
    return Client(connection)


class Client:
    """A thread-safe connection to a cluster, which follows the master from host to host."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the connection. Jobs continue."""
        self._connection.close()

    def query(self, method: Unary[Request, Response], request: Request) -> Response:
        """Calls a method such as `v1.QueryService.ListNodes`. It must be idempotent, because it may be retried."""
        return self._connection.call(method, request)

    def instances(self, *, ask_agents: bool = False) -> list[v1.InstanceInfo]:
        """Lists the instances that the caller may see, optionally with the reports of their guest agents."""
        return list(self.query(v1.QueryService.ListInstances, v1.ListInstancesRequest(ask_agents=ask_agents)).instances)

    def networks(self) -> list[v1.NetworkInfo]:
        """Lists the networks that the caller may use."""
        return list(self.query(v1.QueryService.ListNetworks, v1.ListNetworksRequest()).networks)

    def security_groups(self, *, counters: bool = False) -> list[v1.SecurityGroupInfo]:
        """Lists the security groups that the caller may see, optionally with the counters of their rules."""
        request = v1.ListSecurityGroupsRequest(counters=counters)
        return list(self.query(v1.FirewallService.ListSecurityGroups, request).groups)

    def explain_connection(self, source: str, destination: str, service: str) -> v1.ConnectionVerdict:
        """Asks whether the firewall lets a service such as `tcp/22` pass. Each end is an instance or an IP address."""
        request = v1.ExplainConnectionRequest(source=source, destination=destination, service=service)
        return self.query(v1.FirewallService.ExplainConnection, request)

    def images(self) -> list[v1.OsImage]:
        """Lists the uploaded images that the caller may use."""
        return list(self.query(v1.QueryService.ListNodeOses, v1.ListNodeOsesRequest()).images)

    def plan_instance(
        self,
        description: Mapping[str, object],
        *,
        absent: bool = False,
        allow_restart: bool = False,
        allow_data_loss: bool = False,
        uuid: str | None = None,
        previous: Mapping[str, object] | None = None,
    ) -> v1.ChangePlan:
        """Has the master compare an instance with a description. With `uuid`, another name means a rename.

        `previous` is the description before an edit. Keys that the edit deleted from a device return to their defaults.
        """
        before = to_message(v1.InstanceDescription, previous or {})
        change = v1.InstanceApply(
            description=to_message(v1.InstanceDescription, description),
            absent=absent,
            allow_restart=allow_restart,
            allow_data_loss=allow_data_loss,
            previous_disks=before.disks if before.HasField("disks") else None,
            previous_nics=before.nics if before.HasField("nics") else None,
        )
        return self.query(v1.DesiredStateService.PlanChange, v1.PlanChangeRequest(instance=change, uuid=uuid))

    def plan_network(
        self, description: Mapping[str, object], *, absent: bool = False, uuid: str | None = None
    ) -> v1.ChangePlan:
        """Has the master compare a network with a description."""
        change = v1.NetworkApply(description=to_message(v1.NetworkDescription, description), absent=absent)
        return self.query(v1.DesiredStateService.PlanChange, v1.PlanChangeRequest(network=change, uuid=uuid))

    def plan_security_group(
        self, description: Mapping[str, object], *, absent: bool = False, uuid: str | None = None
    ) -> v1.ChangePlan:
        """Has the master compare a security group with a description."""
        change = v1.SecurityGroupApply(description=to_message(v1.SecurityGroupDescription, description), absent=absent)
        return self.query(v1.DesiredStateService.PlanChange, v1.PlanChangeRequest(security_group=change, uuid=uuid))

    def apply(
        self,
        plan: v1.ChangePlan,
        *,
        dry_run: bool = False,
        reason: str = "",
        serial: int | None = None,
        request_id: str = "",
        timeout: float = JOB_TIMEOUT_S,
    ) -> v1.Job | None:
        """Runs a plan's job to its end, or raises the plan's refusal. Returns None if there is nothing to change."""
        deadline = deadline_after(timeout)
        if plan.HasField("refusal"):
            raise plan_error(plan.refusal)
        if plan.action == "none":
            return None
        request = _jobs.new_request(plan.submit, dry_run=dry_run, reason=reason, serial=serial, request_id=request_id)
        return _jobs.run(self._connection, request, deadline)

    def submit(
        self,
        operation: Message,
        *,
        dry_run: bool = False,
        reason: str = "",
        serial: int | None = None,
        uuid: str | None = None,
        request_id: str = "",
    ) -> int:
        """Submits an operation such as `v1.InstanceStart`, or a `v1.SubmitRequest`, and returns the durable job's ID.

        `serial` and `uuid` are preconditions on the instance, network or security group.
        """
        request = _jobs.new_request(
            operation, dry_run=dry_run, reason=reason, serial=serial, uuid=uuid, request_id=request_id
        )
        return _jobs.submit(self._connection, request)

    def wait(self, job_id: int, *, timeout: float = JOB_TIMEOUT_S) -> v1.Job:
        """Returns a job once it has succeeded, and raises an exception for any other result."""
        return _jobs.wait(self._connection, job_id, deadline_after(timeout))

    def follow(self, job_id: int, *, timeout: float = JOB_TIMEOUT_S) -> Iterator[v1.JobEvent]:
        """Yields each event of a job once. The last one has the job as `done`, whatever its result."""
        return _jobs.follow(self._connection, job_id, deadline_after(timeout))

    def cancel(self, job_id: int) -> str:
        """Asks a job to stop at its next safe point, and returns the master's answer."""
        return self.query(v1.JobService.CancelJob, v1.CancelJobRequest(id=job_id)).message

    def job(self, job_id: int) -> v1.Job:
        """Returns the present state of a job."""
        return self.query(v1.JobService.GetJob, v1.GetJobRequest(id=job_id))

    def warnings(self, job: v1.Job) -> list[str]:
        """Returns the warnings of a job and its descendants, with one call for each of those."""
        found = [line.text for line in job.log if line.level >= v1.LOG_LEVEL_WARNING]
        for child in job.child_jobs:
            found += self.warnings(self.job(child))
        return list(dict.fromkeys(found))

    def events(
        self,
        *,
        after: str = "",
        last: int = 0,
        kinds: Sequence[str] = (),
        follow: bool = True,
        timeout: float | None = None,
        on_gap: Callable[[], object] | None = None,
    ) -> Iterator[v1.Event]:
        """Yields the cluster's events once and in order: those after an event's ID, or from the `last` past ones.

        If some are no longer stored, it calls `on_gap` and continues, or without one raises `EventsLost`.
        """
        kinds = [kinds] if isinstance(kinds, str) else kinds
        request = v1.WatchEventsRequest(after=after, last=last, kinds=kinds, follow=follow)
        deadline = math.inf if timeout is None else deadline_after(timeout)
        return _events.watch(self._connection, request, deadline, on_gap)

    def add_image(
        self,
        name: str,
        path: FilePath,
        *,
        sha256: str | None = None,
        dry_run: bool = False,
        reason: str = "",
        timeout: float = JOB_TIMEOUT_S,
    ) -> v1.Job:
        """Uploads an image, which must have `sha256` if that is set. The returned log includes the file's warnings."""
        request = _jobs.new_request(v1.OsAdd(name=name, source_sha256=sha256), dry_run=dry_run, reason=reason)
        return _images.add(self._connection, request, path, deadline_after(timeout))

    def remove_image(
        self, name: str, *, dry_run: bool = False, reason: str = "", timeout: float = JOB_TIMEOUT_S
    ) -> v1.Job:
        """Removes an image."""
        request = _jobs.new_request(v1.OsRemove(name=name), dry_run=dry_run, reason=reason)
        return _jobs.run(self._connection, request, deadline_after(timeout))
