"""Give the target of an undo the hosts that were added since, so that none goes off the air.

Each keeps its origin: one of `app host add` stays an override, and one of a file or a flag goes
into the spec. A host whose service was not served then has no place, and the planner reports it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from holdfast.applications.model import descriptions, overrides

if TYPE_CHECKING:
    from holdfast.applications.model.descriptions import Description


def add(target: Description, current: Description, successors: Mapping[str, str]) -> list[str]:
    """Add the hosts that only `current` has to a copy of an undo's target, and return them.

    `successors` has the present name of each of the target's services that still exists.
    """
    known = overrides.hosts_of(target.spec, target.overrides)
    overridden = {each.host for each in current.overrides.hosts}
    added: list[str] = []
    for service in target.spec.services:
        if service.name not in successors or not service.HasField("http"):
            continue
        present, http = descriptions.hosts_of(current, successors[service.name]), service.http
        new = [host for host in (*present.hosts, *present.redirects) if host not in known]
        for removal in [each for each in target.overrides.hosts if each.host in new]:
            target.overrides.hosts.remove(removal)
        for host in new:
            redirects = host in present.redirects
            if host in overridden:
                target.overrides.hosts.add(service=service.name, host=host, redirect=redirects)
            elif host not in (*http.hosts, *http.redirects):
                (http.redirects if redirects else http.hosts).append(host)
        added += new
    return added
