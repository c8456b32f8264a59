"""Generates DIR/muster/v1 from the checkout's protocol files. Usage: generate.py DIR"""

import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

from google.protobuf.descriptor_pb2 import FileDescriptorProto, FileDescriptorSet, ServiceDescriptorProto
from grpc_tools import protoc

PROTO_DIR = Path(__file__).resolve().parent.parent.parent / "proto/proto"


def compile_messages(output: Path) -> Sequence[FileDescriptorProto]:
    sources = sorted(map(str, PROTO_DIR.glob("muster/v1/*.proto")))
    if not sources:
        sys.exit(f"there are no protocol files in {PROTO_DIR}: build the wheel in a complete checkout")
    with TemporaryDirectory() as scratch:
        descriptors = Path(scratch, "descriptors")
        outputs = [f"--python_out={output}", f"--pyi_out={output}", f"--descriptor_set_out={descriptors}"]
        if protoc.main(["protoc", f"-I{PROTO_DIR}", *outputs, *sources]):
            sys.exit(f"cannot compile the protocol files in {PROTO_DIR}")
        for stub in output.glob("muster/v1/*.pyi"):
            # protoc omits some annotations.
            stub.write_text(f"# mypy: ignore-errors\n{stub.read_text()}")
        return FileDescriptorSet.FromString(descriptors.read_bytes()).file


def service_class(service: ServiceDescriptorProto) -> Iterator[str]:
    yield f"\n\nclass {service.name}:"
    for method in service.method:
        kind = "Streaming" if method.client_streaming or method.server_streaming else "Unary"
        types = ", ".join(name.removeprefix(".muster.v1.") for name in (method.input_type, method.output_type))
        yield f'    {method.name} = _method.{kind}("/muster.v1.{service.name}/{method.name}", {types})'


def package_index(files: Sequence[FileDescriptorProto]) -> Iterator[str]:
    """Yields the lines of `__init__.py`, which has all names, so that users need not know the file of each."""
    yield '"""Messages, enums and methods of the gRPC API. Generated from the protocol files."""\n'
    yield "from muster import _method"
    for file in files:
        names = [message.name for message in file.message_type]
        for enum in file.enum_type:
            names += [enum.name, *(value.name for value in enum.value)]
        yield from (f"from .{Path(file.name).stem}_pb2 import {name} as {name}" for name in names)
    for file in files:
        for service in file.service:
            yield from service_class(service)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    directory = Path(sys.argv[1])
    index = package_index(compile_messages(directory))
    (directory / "muster/v1/__init__.py").write_text("\n".join(index) + "\n")
