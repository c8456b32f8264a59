"""The Python client with redirects, broken streams and lost masters."""

import muster
import pytest
from muster import v1

from harness import LIMIT_S, wait_for
from relay import Lost, Relay

MASTERS = 3


def add(name):
    return v1.InstanceAdd(name=name, os="none", disk_template="diskless")


def test_a_standby_redirects_to_the_master(cluster):
    token, master = cluster.team("shop")["MUSTER_TOKEN_FILE"], cluster.master()
    standby = cluster.address(min(set(cluster.nodes) - {master}))
    with muster.connect(standby, token_file=token, ca=cluster.ca) as client:
        assert client.wait(client.submit(add("redirected"))).project == "shop"


def test_streams_resume_after_a_takeover_without_gaps_or_duplicates(cluster):
    shop = cluster.team("shop")
    with muster.connect(shop["MUSTER_MASTER"], token_file=shop["MUSTER_TOKEN_FILE"], ca=cluster.ca) as client:
        with cluster.held("instance-add-post.d") as gate:
            job_id = client.submit(add("followed"))
            wait_for("the post hook", gate.runs)
            job_stream, cluster_stream = client.follow(job_id), client.events(last=1, timeout=LIMIT_S)
            job_events, events = [next(job_stream)], [next(cluster_stream)]
            with cluster.dead_master():
                gate.open()
                job_events += job_stream
                while events[-1].job_ended.job != job_id:
                    events.append(next(cluster_stream))

        def log(stream):
            return [event for event in stream if event.WhichOneof("event") not in ("status", "done")]

        assert job_events[-1].done.status == v1.JOB_STATUS_SUCCESS
        assert log(job_events) == log(client.follow(job_id)) != []
        assert events[1:] == list(client.events(after=events[0].id, follow=False))[: len(events) - 1]


def test_a_submission_without_an_answer_can_be_repeated_later(cluster):
    def lose(method, response):
        if method == "Submit":
            accepted.append(v1.SubmitResponse.FromString(response).job_id)
            raise Lost
        return response

    accepted = []
    with (
        Relay(cluster, lose) as relay,
        muster.connect(relay.socket, timeout=2) as client,
        pytest.raises(muster.Unreachable, match="may have accepted") as lost,
    ):
        client.submit(add("unanswered"))
    with muster.connect(cluster.sockets) as client:
        job = client.wait(client.submit(add("unanswered"), request_id=lost.value.request_id))
    assert set(accepted) <= {job.id}


def test_an_upload_starts_again_after_a_lost_answer(cluster, tmp_path):
    def lose_first(method, response):
        if method == "UploadImage" and relay.calls.count(method) == 1:
            raise Lost
        return response

    (file := tmp_path / "disk.raw").write_bytes(b"disk" * 1024)
    with Relay(cluster, lose_first) as relay, muster.connect(relay.socket) as client:
        client.add_image("again", file)
        assert [image.content.sha256 for image in client.images()] == [muster.file_sha256(file)]


def test_a_gap_in_the_events_is_reported(cluster):
    def expire(method, response):
        return response + v1.EventBatch(expired=True).SerializeToString() if method == "WatchEvents" else response

    with Relay(cluster, expire) as relay, muster.connect(relay.socket) as client:
        with pytest.raises(muster.EventsLost):
            next(client.events(after="0"))
        gaps = []
        assert next(client.events(after="0", on_gap=lambda: gaps.append(1))).id and gaps == [1]


def test_an_old_master_is_refused(cluster):
    old = v1.ClusterInfo(version="0.3.0").SerializeToString()
    with Relay(cluster, lambda *_: old) as relay, pytest.raises(muster.Refused, match="Muster 0.3.0.*upgrade"):
        muster.connect(relay.socket)
