"""What any gRPC client expects: reflection, health checks, standard error details, and effects as data."""

import json
import pickle
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import grpc
import muster
import pytest
from google.protobuf import descriptor_pool, message_factory
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import ProtoReflectionDescriptorDatabase
from muster import v1

from harness import LIMIT_S, Cluster, code_block, wait_for

MASTERS = 3
CHECK = "/grpc.health.v1.Health/Check"
WATCH = "/grpc.health.v1.Health/Watch"
SERVING, NOT_SERVING = b"\x08\x01", b"\x08\x02"
OPTIONS = [("grpc.ssl_target_name_override", "muster-master"), ("grpc.enable_http_proxy", 0)]


@pytest.fixture(scope="module")
def token(cluster: Cluster) -> str:
    """The token of an operator of the project `shop`, who has no role on the cluster."""
    return Path(cluster.team("shop")["MUSTER_TOKEN_FILE"]).read_text().strip()


@pytest.fixture(scope="module")
def admin(cluster: Cluster) -> Iterator[muster.Client]:
    with muster.connect(cluster.sockets) as client:
        yield client


def channel_to(cluster: Cluster, node: str, token: str = "") -> grpc.Channel:
    credentials = grpc.ssl_channel_credentials(cluster.ca.read_bytes())
    if token:
        credentials = grpc.composite_channel_credentials(credentials, grpc.access_token_call_credentials(token))
    return grpc.secure_channel(cluster.address(node), credentials, OPTIONS)


def standby(cluster: Cluster) -> str:
    return min(set(cluster.daemons) - {cluster.master()})


def failure(channel: grpc.Channel, path: str, request: bytes = b"") -> Any:
    with pytest.raises(grpc.RpcError) as raised:
        next(channel.unary_stream(path)(request, LIMIT_S, wait_for_ready=True))
    return raised.value


def details(cluster: Cluster, token: str, error: Any) -> list[Any]:
    """Decodes the details of an error with nothing but reflection, as grpcurl does."""
    with channel_to(cluster, cluster.master(), token) as channel:
        pool = descriptor_pool.DescriptorPool(ProtoReflectionDescriptorDatabase(channel))

        def decode(name: str, data: bytes) -> Any:
            return message_factory.GetMessageClass(pool.FindMessageTypeByName(name)).FromString(data)

        status = decode("google.rpc.Status", dict(error.trailing_metadata())["grpc-status-details-bin"])
        assert (status.code, status.message) == (error.code().value[0], error.details())
        return [decode(detail.type_url.rpartition("/")[2], detail.value) for detail in status.details]


def test_a_token_opens_health_and_the_reflection_of_the_masters_services(cluster: Cluster, token: str) -> None:
    with channel_to(cluster, cluster.master(), token) as channel:
        assert channel.unary_unary(CHECK)(b"", LIMIT_S) == SERVING
        services = set(ProtoReflectionDescriptorDatabase(channel).get_services())
    assert {"muster.v1.JobService", "grpc.health.v1.Health"} <= services
    assert not {"muster.v1.NodeService", "muster.v1.AgentService", "muster.v1.HookService"} & services


@pytest.mark.parametrize("wrong", ["", "muster_wrong"])
def test_without_a_valid_token_only_the_watch_answers(cluster: Cluster, wrong: str) -> None:
    with channel_to(cluster, cluster.master(), wrong) as channel:
        for path in (CHECK, "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"):
            assert failure(channel, path).code() == grpc.StatusCode.UNAUTHENTICATED
        assert next(channel.unary_stream(WATCH)(b"", LIMIT_S)) == SERVING
    with channel_to(cluster, standby(cluster), wrong) as channel:
        assert next(channel.unary_stream(WATCH)(b"", LIMIT_S, wait_for_ready=True)) == NOT_SERVING


def test_every_layer_gives_its_errors_an_error_info(cluster: Cluster, token: str) -> None:
    master, get_job = cluster.master(), v1.JobService.GetJob.path
    missing = v1.GetJobRequest(id=999_999).SerializeToString()
    redirect = {"master_node": master, "master_address": cluster.address(master)}
    for node, secret, path, request, reason, metadata in [
        (master, "", get_job, b"", "UNAUTHENTICATED", {}),
        (master, "muster_wrong", get_job, b"", "UNAUTHENTICATED", {}),
        (master, token, v1.QueryService.ListNodes.path, b"", "PERMISSION_DENIED", {}),
        # A field that no release has.
        (master, token, get_job, b"\xf8\x07\x01", "INVALID_ARGUMENT", {}),
        (master, token, get_job, missing, "NOT_FOUND", {"object_kind": "job", "object_name": "999999"}),
        (standby(cluster), token, get_job, b"", "NOT_MASTER", redirect),
    ]:
        with channel_to(cluster, node, secret) as channel:
            error = failure(channel, path, request)
        [info] = details(cluster, token, error)
        assert (info.reason, info.domain, dict(info.metadata)) == (reason, "muster", metadata)
        assert dict(error.trailing_metadata())["muster-reason"] == reason.lower()


def test_an_error_that_ends_a_stream_has_an_error_info(cluster: Cluster, token: str) -> None:
    with channel_to(cluster, cluster.master(), cluster.gnt("token add shop brief").strip()) as channel:
        changes = channel.unary_stream(v1.QueryService.WatchCluster.path)(b"", LIMIT_S)
        next(changes)
        cluster.gnt("token remove shop brief")
        with pytest.raises(grpc.RpcError) as raised:
            list(changes)
    assert details(cluster, token, raised.value)[0].reason == "UNAUTHENTICATED"


def test_a_denial_outside_a_job_is_a_denial_and_still_a_refusal(cluster: Cluster) -> None:
    request = v1.AddSilenceRequest(code="ENODEREACH", duration_ms=60_000, reason="noise")
    # A standby passes the master's details on.
    socket = cluster.sockets[cluster.nodes.index(standby(cluster))]
    with (
        muster.connect(socket) as client,
        cluster.hook("global-pre.d", 'echo "not for $GANETI_JOB_REASON"; exit 1'),
        pytest.raises(muster.Denied) as raised,
    ):
        client.query(v1.HealthService.AddSilence, request)
    for error in (raised.value, pickle.loads(pickle.dumps(raised.value))):
        assert error.objections == (muster.Objection(cluster.master(), "global-pre.d/50-guard", "not for noise"),)
        assert isinstance(error, muster.Refused) and error.reason == "permission_denied"
        assert error.info.reason == "DENIED_BY_HOOK"
        assert dict(error.info.metadata) == {
            "node": error.node,
            "script": "global-pre.d/50-guard",
            "output": "not for noise",
        }


def test_jobs_and_plans_have_the_same_error_info(cluster: Cluster, admin: muster.Client) -> None:
    add = v1.InstanceAdd(name="denied", os="none", disk_template="diskless")
    with cluster.hook("global-pre.d", "echo frozen; exit 1"), pytest.raises(muster.Denied) as denied:
        admin.wait(admin.submit(add))
    assert (denied.value.info.reason, denied.value.info.metadata["output"]) == ("DENIED_BY_HOOK", "frozen")
    with pytest.raises(muster.Refused) as refused:
        admin.wait(admin.submit(v1.InstanceStart(instance="missing")))
    assert (refused.value.info.reason, refused.value.info.metadata["object_name"]) == ("NOT_FOUND", "missing")
    with pytest.raises(muster.Refused) as refused:
        admin.apply(admin.plan_instance({"name": "new", "os": "none", "nics": [{"network": "missing"}]}))
    assert refused.value.info.reason == refused.value.reason.upper()


def test_a_member_gets_the_effects_on_its_instance_as_data(cluster: Cluster, token: str) -> None:
    with muster.connect(cluster.sockets, token=token) as member:
        member.wait(member.submit(v1.InstanceAdd(name="own", os="none", disk_template="file", disk_size_mib=1)))
        removal = v1.SubmitRequest(operation=v1.Operation(instance_remove=v1.InstanceRemove(instance="own")))
        preview = member.query(v1.OperationService.Preview, removal)
        job = member.wait(member.submit(removal))
        listed = member.query(v1.JobService.ListJobs, v1.ListJobsRequest()).jobs
    for shown in (preview, job):
        assert [effect.text for effect in shown.effect_details] == list(shown.effects)
        effects = {effect.kind: effect for effect in shown.effect_details}
        assert json.loads(effects["remove"].before_json)["project"] == "shop"
        assert not effects["remove"].HasField("after_json")
        assert (effects["destroy-data"].source.kind, effects["destroy-data"].source.instance) == ("disk", "own")
    assert listed and not any(job.effect_details for job in listed)


def test_the_manuals_round_robin_follows_the_master_with_a_token(cluster: Cluster, token: str) -> None:
    program: dict[str, Any] = {
        "candidates": [cluster.address(node) for node in cluster.daemons],
        "ca": cluster.ca.read_bytes(),
    }
    exec(code_block("automation/grpc.md", "healthCheckConfig"), program)  # noqa: S102
    with program["channel"] as channel:
        call = channel.unary_unary(v1.QueryService.GetCluster.path, response_deserializer=v1.ClusterInfo.FromString)

        def master() -> str:
            return call(b"", LIMIT_S, [("authorization", f"Bearer {token}")], wait_for_ready=True).master

        def successor() -> str:
            try:
                return master()
            except grpc.RpcError as error:
                # The channel may not have noticed the death yet. A standby would answer FAILED_PRECONDITION.
                assert error.code() == grpc.StatusCode.UNAVAILABLE
                return ""

        assert {master() for _ in range(9)} == {cluster.master()}
        with cluster.dead_master() as dead:
            assert wait_for("the new master", successor) != dead
            assert {master() for _ in range(9)} == {cluster.master()}
