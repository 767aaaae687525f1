"""Keep two namespaces that are deployed from one folder from writing into the same files."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import PurePosixPath

from holdfast.api.errors import Reason, tolerating
from holdfast.api.features.compose import names
from holdfast.api.features.compose.context import ComposeConversion, Tree
from holdfast.api.features.compose.errors import invalid
from holdfast.api.features.releases import handovers, objects, records
from holdfast.cli.features.compose.lifecycle import ProjectClient


async def check_single_writer(
    cluster: ProjectClient, converted: ComposeConversion, live: Iterable[Tree]
) -> None:
    """Raise ApiError if the project would begin to write where it does from another namespace.

    Only paths in the project's folder count. A user who may not list workloads in all namespaces
    is not checked.
    """
    added = _written_paths(converted.objects.values()) - _written_paths(live)
    wanted = sorted(path for path in added if path.is_relative_to(converted.project.directory))
    if not wanted:
        return
    others = []
    for resource in map(records.resource_of, records.WORKLOADS):
        with tolerating(Reason.FORBIDDEN):
            selector = names.project_selector(cluster.name)
            others += (await cluster.client.list(resource, labels=selector)).objects
    for other in others:
        namespace, taken = other.metadata.namespace, _written_paths([objects.tree_of(other)])
        if namespace != cluster.namespace and (
            path := next(filter(taken.__contains__, wanted), None)
        ):
            raise invalid(
                "",
                f'the project already writes to {path} from the namespace "{namespace}":'
                " use a named volume, or deploy from a copy of the folder",
            )


def _written_paths(trees: Iterable[Tree]) -> set[PurePosixPath]:
    """Return the paths of nodes that workloads mount for writing."""
    volumes = (volume for tree in trees for volume in handovers.written_volumes(tree))
    return {PurePosixPath(volume) for volume in volumes if volume.startswith("/")}
