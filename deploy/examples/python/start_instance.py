#!/usr/bin/env python3
"""Starts an instance, shows what its job does, and says who denied it and why.

In this directory, on the master:

    pip install grpcio grpcio-tools
    python3 -m grpc_tools.protoc -I ../../../proto/proto --python_out=. --grpc_python_out=. ../../../proto/proto/muster/v1/*.proto
    ./start_instance.py web1
"""

import os
import sys
import uuid

import grpc
from muster.v1 import job_pb2, job_pb2_grpc, operation_pb2, operation_pb2_grpc

SOCKET = os.environ.get("MUSTER_SOCKET", "/run/muster/master.sock")
# Without it, the library sends the socket's path as the name of the host, and the call fails: "Received RST_STREAM with error code 1".
OPTIONS = [("grpc.default_authority", "localhost")]


def start(channel, instance):
    """Submits the operation and follows its job; gives the job as it is in the end."""
    request = operation_pb2.SubmitRequest(
        operation=operation_pb2.Operation(instance_start=operation_pb2.InstanceStart(instance=instance)),
        reason="requested by start_instance.py",
        # A request that is sent again, because its answer was lost, makes no second job.
        request_id=str(uuid.uuid4()),
    )
    job_id = operation_pb2_grpc.OperationServiceStub(channel).Submit(request).job_id
    for event in job_pb2_grpc.JobServiceStub(channel).FollowJob(job_pb2.FollowJobRequest(id=job_id)):
        if event.HasField("log"):
            print(event.log.text)
        elif event.HasField("done"):
            return event.done
    sys.exit(f"the master closed the event stream before job {job_id} finished")


def main():
    if len(sys.argv) != 2:
        sys.exit("usage: start_instance.py INSTANCE")
    try:
        with grpc.insecure_channel(f"unix:{SOCKET}", OPTIONS) as channel:
            job = start(channel, sys.argv[1])
    except grpc.RpcError as error:
        sys.exit(f"{SOCKET}: {error.details()}")
    if job.status == job_pb2.JOB_STATUS_SUCCESS:
        print(f"started {sys.argv[1]}")
        return
    print(f"job {job.id} failed: {job.error.message}", file=sys.stderr)
    for objection in job.error.objections:
        if objection.HasField("script"):
            said = objection.script.stdout.head + objection.script.stderr.head
            print(f"{objection.script.name} on {objection.node}: {said.decode(errors='replace')}", file=sys.stderr)
        else:
            print(f"{objection.node}: {objection.reason}", file=sys.stderr)
    sys.exit(1)


if __name__ == "__main__":
    main()
