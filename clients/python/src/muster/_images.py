"""Uploads image files."""

import errno
import hashlib
import os
import stat
import time
from collections.abc import Iterator
from contextlib import suppress
from io import BufferedReader

import grpc

from muster import _jobs, v1
from muster._connection import Connection
from muster._errors import Error, Refused, Timeout, UsageError
from muster._settings import FilePath

_CHUNK_BYTES = 1 << 20


def file_sha256(path: FilePath) -> str:
    """Returns a file's digest, in the form of `OsImage.source_sha256`."""
    try:
        with _open(path) as file:
            return hashlib.file_digest(file, "sha256").hexdigest()
    except OSError as error:
        raise _unreadable(path, error) from None


def add(connection: Connection, request: v1.SubmitRequest, path: FilePath, deadline: float) -> v1.Job:
    """Uploads a file, completes the request's `OsAdd` with the result, and runs it."""
    operation = request.operation.os_add
    connection.call(v1.ImageService.CheckImageName, v1.CheckImageNameRequest(name=operation.name))
    # The node checks the digest, so a file that changes during the upload is refused.
    start = v1.UploadImageStart(name=operation.name, sha256=operation.source_sha256 or file_sha256(path))
    stored = connection.retry(lambda channel: _upload(connection, channel, start, path, deadline))
    operation.MergeFrom(
        v1.OsAdd(node=stored.node, upload=stored.upload, content=stored.content, source_sha256=start.sha256)
    )
    try:
        job = _jobs.run(connection, request, deadline)
    except Refused as error:
        # Once a job exists, the master deletes the upload. Otherwise it would stay for a day.
        if error.job_id is None:
            with suppress(Error):
                unused = v1.DiscardUploadRequest(node=stored.node, upload=stored.upload)
                connection.call(v1.ImageService.DiscardUpload, unused)
        raise
    job.log.extend(v1.LogLine(level=v1.LOG_LEVEL_WARNING, text=warning) for warning in stored.warnings)
    return job


def _upload(
    connection: Connection, channel: grpc.Channel, start: v1.UploadImageStart, path: FilePath, deadline: float
) -> v1.UploadImageResponse:
    read_errors: list[OSError] = []

    def requests() -> Iterator[v1.UploadImageRequest]:
        # This runs on a thread of grpcio, which would log an exception and hide it from the caller.
        try:
            yield v1.UploadImageRequest(start=start)
            yield from _file_parts(path)
        except OSError as error:
            read_errors.append(error)

    method = v1.ImageService.UploadImage
    call = channel.stream_unary(method.path, method.encode, method.decode)
    try:
        return call(requests(), deadline - time.monotonic(), connection.metadata)
    except grpc.RpcError:
        if read_errors:
            raise _unreadable(path, read_errors[0]) from None
        if time.monotonic() >= deadline:
            raise Timeout(f"the upload of {path} has timed out") from None
        raise


def _file_parts(path: FilePath) -> Iterator[v1.UploadImageRequest]:
    with _open(path) as file:
        while data := file.read(_CHUNK_BYTES):
            is_zero = data == bytes(len(data))
            yield v1.UploadImageRequest(chunk=v1.FileChunk(zeros=len(data)) if is_zero else v1.FileChunk(data=data))
        yield v1.UploadImageRequest(end=v1.FileEnd(file_bytes=file.tell()))


def _open(path: FilePath) -> BufferedReader:
    # A pipe could not be read again for a retry.
    if not stat.S_ISREG(os.stat(path).st_mode):
        raise OSError(errno.EINVAL, "not a regular file")
    return open(path, "rb")


def _unreadable(path: FilePath, error: OSError) -> UsageError:
    return UsageError(f"cannot read image {path}: {error.strerror}")
