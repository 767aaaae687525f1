"""Keep two namespaces that are deployed from one folder from writing into the same files."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import PurePosixPath
from typing import TYPE_CHECKING

from holdfast.api.errors import Reason, tolerating
from holdfast.applications.compose.errors import invalid
from holdfast.applications.model import descriptions, handovers, names, objects, records
from holdfast.applications.model.service_workloads import ServiceWorkload, template_of

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
    from holdfast.applications.model.merge import Tree
    from holdfast.applications.model.observation import ObservedApplication
    from holdfast.applications.operations.client import ApplicationClient


def written(observed: ObservedApplication) -> dict[str, bool]:
    """Return the paths of nodes that an application writes to, and whether pods do so now."""
    trees = _with_host_paths(observed)
    in_use = _written_paths(filter(objects.has_pods, trees))
    return {str(path): path in in_use for path in _written_paths(trees)}


async def check_single_writer(
    application: ApplicationClient,
    spec: ApplicationSpec,
    directory: str,
    observed: ObservedApplication,
) -> None:
    """Raise ApiError if the project would begin to write where it does from another namespace.

    Only paths in the project's `directory` count. A user who may not list workloads in all
    namespaces is not checked.
    """
    writers = descriptions.volume_writers(spec)
    written = (v.hostPath.path for v in spec.volumes if v.HasField("hostPath") and writers[v.name])
    added = set(map(PurePosixPath, written)) - _written_paths(_with_host_paths(observed))
    wanted = sorted(path for path in added if path.is_relative_to(directory))
    if not wanted:
        return
    others = []
    for resource in map(records.resource_of, names.WORKLOADS):
        with tolerating(Reason.FORBIDDEN):
            others += (await application.client.list(resource, labels=application.selector)).objects
    for other in others:
        namespace, taken = other.metadata.namespace, _written_paths([objects.tree_of(other)])
        if namespace != application.namespace and (
            path := next(filter(taken.__contains__, wanted), None)
        ):
            raise invalid(
                "",
                f'the project already writes to {path} from the namespace "{namespace}":'
                " use a named volume, or deploy from a copy of the folder",
            )


def _with_host_paths(observed: ObservedApplication) -> list[Tree]:
    """Return the application's workloads that mount a path of their nodes."""
    return [
        objects.tree_of(each)
        for each in observed.own.values()
        if isinstance(each, ServiceWorkload)
        if any(
            volume.volumeSource.HasField("hostPath") for volume in template_of(each).spec.volumes
        )
    ]


def _written_paths(trees: Iterable[Tree]) -> set[PurePosixPath]:
    """Return the paths of nodes that workloads mount for writing."""
    volumes = (volume for tree in trees for volume in handovers.written_volumes(tree))
    return {PurePosixPath(volume) for volume in volumes if volume.startswith("/")}
