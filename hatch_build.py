"""Generate the Python modules for all .proto files, during a build and for `bin/proto`.

The modules are written next to the hand-written code in `api/`, which protoc reaches through the
symbolic link `holdfast/api`. Git ignores them, and hatchling omits ignored files, so the build hook
adds them to the wheel explicitly.
"""

from __future__ import annotations

import os
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from importlib import resources
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

ROOT = Path(__file__).parent
RULES = "holdfast/api/meta/v1/rules.proto"
"""Every .proto file that defines API objects imports this file."""
ETCD = "holdfast/api/etcd/v1/etcd.proto"
"""The only file whose stubs are for grpcio, which the etcd client uses."""


def generate(root: Path = ROOT) -> int:
    """Run protoc on `proto/` and write the messages and the service stubs under `holdfast/api`.

    Returns the number of .proto files. Raises RuntimeError if protoc fails.
    """
    from google.protobuf import descriptor_pb2

    # protoc looks for its mypy plugins in PATH, and they are installed next to this Python.
    scripts = str(Path(sys.executable).parent)
    os.environ["PATH"] = os.pathsep.join([scripts, os.environ.get("PATH", "")])
    names = sorted(str(path.relative_to(root / "proto")) for path in root.glob("proto/**/*.proto"))
    with tempfile.TemporaryDirectory() as folder:
        descriptors = Path(folder) / "descriptors"
        options = [f"--python_out={root}", f"--mypy_out={root}", "--include_imports"]
        options += ["--include_source_info", f"--descriptor_set_out={descriptors}"]
        _protoc(root, *options, *names)
        files = descriptor_pb2.FileDescriptorSet.FromString(descriptors.read_bytes()).file
    # mypy would prefer a type stub that an older build has left to the module's own annotations.
    for path in root.glob("holdfast/api/**/*_pb2_grpc.pyi"):
        path.unlink()
    _write_descriptions(root, files)
    _write_stubs(root, files)
    _protoc(root, f"--grpc_python_out={root}", f"--mypy_grpc_out={root}", ETCD)
    return len(names)


def _protoc(root: Path, *arguments: str) -> None:
    from grpc_tools import protoc

    well_known = resources.files("grpc_tools") / "_proto"
    if protoc.main(["protoc", f"-I{root / 'proto'}", f"-I{well_known}", *arguments]) != 0:
        raise RuntimeError("protoc failed on a file in proto/: see its message above")


def _write_descriptions(root: Path, files: Sequence[Any]) -> None:
    """Write the comments on messages and fields to separate modules, loaded only when needed."""
    for file in files:
        if RULES in file.dependency:
            lines = [f"    {name!r}: {text!r},\n" for name, text in _comments(file)]
            path = root / f"{file.name.removesuffix('.proto')}_pb2_descriptions.py"
            path.write_text(f"DESCRIPTIONS: dict[str, str] = {{\n{''.join(lines)}}}\n")


def _comments(file: Any) -> Iterator[tuple[str, str]]:
    """Yield the leading comment of each message ("Pod") and field ("Pod.spec")."""
    for location in file.source_code_info.location:
        text = " ".join(location.leading_comments.split())
        # In a source location's path, 4 is `message_type` of a file and 2 is `field` of a message.
        match list(location.path):
            case [4, message] if text:
                yield file.message_type[message].name, text
            case [4, message, 2, field] if text:
                descriptor = file.message_type[message]
                yield f"{descriptor.name}.{descriptor.field[field].name}", text


def _write_stubs(root: Path, files: Sequence[Any]) -> None:
    """Write a module of typed stubs for `api.transport` for each file that defines a service."""
    modules = {
        f".{file.package}.{message.name}": _module_name(file)
        for file in files
        for message in file.message_type
    }
    for file in files:
        if file.service and file.name != ETCD:
            path = root / f"{file.name.removesuffix('.proto')}_pb2_grpc.py"
            path.write_text("\n".join(_stub_lines(file, modules)) + "\n")


def _module_name(file: Any) -> str:
    return f"{file.name.removesuffix('.proto').replace('/', '.')}_pb2"


def _stub_lines(file: Any, modules: Mapping[str, str]) -> Iterator[str]:
    """Yield the lines of a file's stubs. `modules` has the module of each message, by full name."""

    def alias(module: str) -> str:
        return "_".join(module.split(".")[-3:])

    def message_class(name: str) -> str:
        return f"{alias(modules[name])}.{name.rpartition('.')[2]}"

    methods = [method for service in file.service for method in service.method]
    used = {modules[name] for method in methods for name in (method.input_type, method.output_type)}
    yield f'"""Stubs that hatch_build.py has generated from {file.name}. Do not edit."""\n'
    yield "from __future__ import annotations\n\nfrom typing import TYPE_CHECKING\n"
    yield from (f"import {module} as {alias(module)}" for module in sorted(used))
    yield "\nif TYPE_CHECKING:"
    yield "    from holdfast.api.transport import clientcall"
    yield "    from holdfast.api.transport.channel import GrpcChannel"
    for service in file.service:
        yield f"\n\nclass {service.name}Stub:"
        yield f'    """A client of the service {file.package}.{service.name}."""\n'
        yield "    def __init__(self, channel: GrpcChannel) -> None:"
        for method in service.method:
            request, reply = message_class(method.input_type), message_class(method.output_type)
            sends = "stream" if method.client_streaming else "unary"
            receives = "stream" if method.server_streaming else "unary"
            annotation = f"clientcall.{sends.title()}{receives.title()}[{request}, {reply}]"
            yield f"        self.{method.name}: {annotation} = channel.{sends}_{receives}("
            yield f'            "/{file.package}.{service.name}/{method.name}",'
            yield f"            {request}.SerializeToString,"
            yield f"            {reply}.FromString,"
            yield "        )"


class ProtoHook(BuildHookInterface[Any]):
    """The hatchling build hook that generates the modules and includes them in the wheel."""

    PLUGIN_NAME = "custom"

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:  # noqa: ARG002
        generate(Path(self.root))
        build_data["artifacts"].append("/holdfast/api/**/*_pb2*.py*")
