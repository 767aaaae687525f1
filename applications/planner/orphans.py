"""Find the services that a deploy would remove, although its author may never have seen them.

Files that lack a service look the same whether it was deleted from them or added in a commit that
they do not have yet. Only the author knows which, so the planner asks.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator
from typing import TYPE_CHECKING

from holdfast.applications.model import descriptions
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationService, ApplicationSpec
    from holdfast.applications.model.names import ObjectName

_NAMED_MAX = 10


def problems(
    running: ApplicationSpec, spec: ApplicationSpec, live: Container[ObjectName]
) -> Iterator[str]:
    """Yield a sentence if `spec` lacks services that exist.

    One that leaves a host or a volume of its own to a new service is renamed, and not removed.
    """
    before, after = ({each.name for each in side.services} for side in (running, spec))
    shared = _possessions(each for each in running.services if each.name in after)
    inherited = _possessions(each for each in spec.services if each.name not in before) - shared
    removed = [
        each.process or each.name
        for each in running.services
        if each.name not in after and descriptions.workload_of(running, each) in live
        if inherited.isdisjoint(_possessions([each]))
    ]
    if removed:
        yield (
            f"this would remove {phrases.join_first(removed, _NAMED_MAX)}, which your files do not"
            " have. If they are outdated, update them. If you mean that, add --remove-orphans."
        )


def _possessions(services: Iterable[ApplicationService]) -> set[tuple[str, str]]:
    """Return the hosts that some services serve, and the volumes that they write."""
    found: set[tuple[str, str]] = set()
    for service in services:
        hosts = (*service.http.hosts, *(route.host for route in service.routes))
        found.update(("host", host) for host in hosts)
        found.update(("volume", name) for name in descriptions.written_volumes(service))
    return found
