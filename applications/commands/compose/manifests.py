"""Convert a Compose project into manifests that apply to any Kubernetes cluster.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from holdfast.api import codec, kinds
from holdfast.api.objects import dns_service
from holdfast.applications.compiler import CompileFacts, compile_application
from holdfast.applications.compose.description import DescribeOptions, describe_project
from holdfast.applications.compose.errors import invalid_keys
from holdfast.applications.model import names, placement, templates
from holdfast.applications.model.service_workloads import ServiceWorkload, template_of

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
    from holdfast.api.messages import ApiObject
    from holdfast.applications.compose.loader import ProjectFiles
    from holdfast.applications.compose.projects import ComposeProject
    from holdfast.applications.compose.reading import Tree

_MEANINGFUL_IF_EMPTY = ("emptyDir", "podSelector", "namespaceSelector")


def convert(
    project: ComposeProject,
    files: ProjectFiles,
    options: DescribeOptions,
    namespace: str,
    bind_nodes: Sequence[str] = (),
) -> tuple[list[Tree], list[str]]:
    """Return the manifests and the warnings. Raises one ApiError with all refused keys.

    The services that mount a node's path, and those that share data with them, get `bind_nodes`.
    """
    facts = CompileFacts(namespace, tools_image="", is_portable=True)
    description, warnings = describe_project(project, files, options)
    groups = placement.find_groups(description.spec, facts)
    tied = {name for group in groups if group.paths for name in group.services}
    for service in description.spec.services:
        if bind_nodes and service.name in tied:
            service.pod.nodes[:] = bind_nodes
    compiled = compile_application(description, facts)
    if compiled.errors:
        raise invalid_keys(project.source, compiled.errors)
    warnings += (*compiled.warnings, *_placement_warnings(description.spec, groups))
    if secrets := [name for kind, name in compiled.objects if kind == "Secret"]:
        listed = ", ".join(secrets)
        warnings.append(f"the output contains secrets, which are only encoded: {listed}")
    for message in compiled.objects.values():
        warnings += _object_warnings(message)
    return [*map(manifest_of, compiled.objects.values())], warnings


def manifest_of(message: ApiObject) -> Tree:
    """Return a compiled object as you would write it, without the fields that are empty."""
    kind = message.DESCRIPTOR.name
    tree = codec.to_json(message, kinds.by_kind(names.API_VERSIONS[kind], kind))  # type: ignore[arg-type]
    tree.pop("status", None)
    _prune(tree)
    return tree


def _prune(value: object) -> None:
    if isinstance(value, list):
        for item in value:
            _prune(item)
    elif isinstance(value, dict):
        for key, item in [*value.items()]:
            _prune(item)
            is_unset = item is None or (key, item) == ("targetPort", 0)
            if is_unset or (item == {} and key not in _MEANINGFUL_IF_EMPTY):
                del value[key]


def _placement_warnings(
    spec: ApplicationSpec, groups: Sequence[placement.ServiceGroup]
) -> Iterator[str]:
    """Yield what the objects alone do not ensure on several nodes."""
    tied = {service.name for service in spec.services if service.pod.nodes}
    for group in groups:
        for name in sorted(group.binders - tied):
            reason = "the pod may run on a node without its files; name the node with --bind-node"
            yield f"services.{name}.volumes: {reason}"
        if group.claims and len(group.services) > 1:
            listed = ", ".join(sorted(group.services))
            yield f"{listed} share volumes, and only Holdfast keeps them on one node"


def _object_warnings(message: ApiObject) -> Iterator[str]:
    """Yield what you must know before you store an object, or apply it to Kubernetes."""
    name, annotations = message.metadata.name, message.metadata.annotations
    key = f"services.{message.metadata.labels.get(names.SERVICE_LABEL, name)}"
    if aliases := annotations.get(dns_service.ALIASES_ANNOTATION):
        yield f'{key}: only Holdfast resolves {aliases}; on Kubernetes, use "{name}"'
    if names.RELEASE_COMMAND_ANNOTATION in annotations:
        yield f"{key}: only `deploy` and `up` run its release command"
    if not isinstance(message, ServiceWorkload):
        return
    spec = template_of(message).spec
    if any(not each.restartPolicy for each in spec.initContainers):
        yield f"{key}.volumes: the image's sh fills them; if it has none, set nocopy"
    inline = (entry.name for each in (*spec.initContainers, *spec.containers) for entry in each.env)
    if private := [*filter(templates.is_private, inline)]:
        yield f"{key}.environment: the output contains {', '.join(private)} as text"
