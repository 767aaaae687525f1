"""Describe and compile a Compose project, and return its objects as manifests."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any, NamedTuple

from holdfast.applications.commands.compose import manifests
from holdfast.applications.commands.projects.files import LocalFiles
from holdfast.applications.compiler import CompileFacts, compile_application
from holdfast.applications.compose.description import DescribeOptions, describe_project
from holdfast.applications.compose.errors import invalid_keys
from holdfast.applications.model.descriptions import Description
from tests.applications.compose import corpus

PORTABLE = {"tools_image": "", "is_portable": True}
"""The facts of `compose convert`."""


class Compiled(NamedTuple):
    description: Description
    objects: dict[tuple[str, str], Any]
    warnings: list[str]

    def template(self, name: str = "web") -> Any:
        return self.objects["Deployment", name]["spec"]["template"]

    def container(self, name: str = "web") -> Any:
        return self.template(name)["spec"]["containers"][-1]


def write(directory: Path, services: dict[str, Any], **sections: Any) -> Path:
    """Write the Compose file of the project "p", whose services have an image by default."""
    services = {name: {"image": name} | service for name, service in services.items()}
    project = {"name": "p", "services": services, "volumes": {"data": {}}, **sections}
    (directory / "compose.yaml").write_text(json.dumps(project))
    return directory


def compiled(description: Description, source: str = "", **facts: Any) -> Compiled:
    result = compile_application(description, CompileFacts("default", **facts))
    if result.errors:
        raise invalid_keys(source, result.errors)
    objects = {key: manifests.manifest_of(message) for key, message in result.objects.items()}
    return Compiled(description, objects, result.warnings)


def project(directory: Path, options: DescribeOptions | None = None, **facts: Any) -> Compiled:
    loaded = corpus.load(directory)
    description, warnings = describe_project(loaded, LocalFiles(), options or DescribeOptions())
    result = compiled(description, loaded.source, **facts)
    return result._replace(warnings=warnings + result.warnings)
