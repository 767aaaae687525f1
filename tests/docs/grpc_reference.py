"""Generate the list of gRPC services and methods from the .proto files and their comments."""

from __future__ import annotations

import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from google.protobuf.descriptor_pb2 import (
    FileDescriptorProto,
    FileDescriptorSet,
    MethodDescriptorProto,
    ServiceDescriptorProto,
)

from tests.docs.markup import GENERATED, code, document, prose, table

PROTO = Path(__file__).parents[2] / "proto"
PACKAGE = "holdfast.api.rpc.v1"
FOLDER = PACKAGE.replace(".", "/")
INTRODUCTION = f"""\
Control nodes serve these services in the package `{PACKAGE}`, on port 6444 with mutual
TLS and on port 6445 with server TLS and a token. They also serve gRPC health checking and
reflection. Any gRPC implementation can call them. From Python, use the [client](python.md), which
follows the leader and retries safely.

Each service links to its `.proto` file, which documents the requests and replies field by field."""


def text() -> str:
    """Return the Markdown text of the gRPC reference page."""
    files = sorted(_compile(), key=lambda file: not file.name.endswith("/resources.proto"))
    head = ["# gRPC API", GENERATED.format(source=f"`proto/{FOLDER}/`"), INTRODUCTION]
    return document([*head, *(block for file in files for block in _services(file))])


def _compile() -> list[FileDescriptorProto]:
    """Return the descriptors with comments, which the generated Python modules leave out."""
    names = sorted(str(path.relative_to(PROTO)) for path in (PROTO / FOLDER).glob("*.proto"))
    with tempfile.NamedTemporaryFile() as output:
        flags = ["-I.", "--include_source_info", f"--descriptor_set_out={output.name}"]
        command = [sys.executable, "-m", "grpc_tools.protoc", *flags, *names]
        subprocess.run(command, cwd=PROTO, check=True)
        return list(FileDescriptorSet.FromString(Path(output.name).read_bytes()).file)


def _services(file: FileDescriptorProto) -> Iterator[str]:
    """Yield a section for each service of a file."""
    # A location's path consists of the field numbers and indexes that lead to a definition.
    comments = {
        tuple(location.path): prose(f"{location.leading_comments} {location.trailing_comments}")
        for location in file.source_code_info.location
    }
    for index, service in enumerate(file.service):
        path = (FileDescriptorProto.SERVICE_FIELD_NUMBER, index)
        yield f"## {service.name}"
        if service.name == "Resources":  # Its file explains how objects and errors are encoded.
            yield comments[(FileDescriptorProto.SYNTAX_FIELD_NUMBER,)]
        yield f"{comments[path]} See [{Path(file.name).name}](../../proto/{file.name}).".lstrip()
        rows = [
            (_label(method), comments[(*path, ServiceDescriptorProto.METHOD_FIELD_NUMBER, number)])
            for number, method in enumerate(service.method)
        ]
        yield table(("Method", "Description"), rows)


def _label(method: MethodDescriptorProto) -> str:
    streams = {
        (False, False): "",
        (False, True): " (server stream)",
        (True, False): " (client stream)",
        (True, True): " (bidirectional stream)",
    }
    return code(method.name) + streams[method.client_streaming, method.server_streaming]
