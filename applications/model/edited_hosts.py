"""Remove a host that was added by editing one of an application's Ingresses.

No description has such a host, so the release that removes it changes only the Ingress.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING

from holdfast.api.applications.v1.applications_pb2 import ApplicationOverrides, HostOverride
from holdfast.api.errors import ApiError, Reason
from holdfast.applications.model import names, objects

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
    from holdfast.applications.model.changes import LiveTrees
    from holdfast.applications.model.merge import Tree


def serving(live: LiveTrees, host: str) -> list[Tree]:
    """Return the Ingresses that have a host."""
    return [
        live[key] for key in live if key[0] == "Ingress" and host in objects.hosts_of(live[key])
    ]


def removing(spec: ApplicationSpec, live: LiveTrees, host: str) -> ApplicationOverrides:
    """Return the request that removes a host which no service names. Raises ApiError."""
    if not (ingresses := serving(live, host)):
        raise ApiError(Reason.NOT_FOUND, f"the application has no host {host}")
    for service in (each for each in spec.services if host in {r.host for r in each.routes}):
        message = f"{host} is in the labels of {service.name}: remove it there, and deploy"
        raise ApiError(Reason.BAD_REQUEST, f"{message} with --allow-host-removal")
    for ingress in (each for each in ingresses if objects.hosts_of(each) == [host]):
        name = ingress["metadata"]["name"]
        message = f"{host} is the only host of ingress/{name}: add another one first"
        raise ApiError(Reason.BAD_REQUEST, message)
    label = ingresses[0]["metadata"].get("labels", {}).get(names.SERVICE_LABEL)
    named = (each.name for each in spec.services if names.label_value(each.name) == label)
    removal = HostOverride(service=next(named, spec.name), host=host, removed=True)
    return ApplicationOverrides(hosts=[removal])


def without(ingress: Tree, hosts: Collection[str]) -> Tree:
    """Return a shallow copy of an Ingress that neither serves some hosts nor certifies them."""
    if not {*hosts} & {*objects.hosts_of(ingress)}:
        return ingress
    spec = dict(ingress["spec"])
    spec["rules"] = [rule for rule in spec["rules"] if rule.get("host") not in hosts]
    entries = []
    for entry in spec.pop("tls", ()):
        if kept := [host for host in entry.get("hosts", ()) if host not in hosts]:
            entries.append(entry | {"hosts": kept})
        elif not entry.get("hosts"):
            entries.append(entry)
    return ingress | {"spec": spec | ({"tls": entries} if entries else {})}
