"""Tell a page who its user is and what it can offer, at first and after each change.

The page asks the API for the user's rules and for the served kinds. The fields `rights` and `kinds`
are digests that change when it must ask again.
"""

from __future__ import annotations

import hashlib
from typing import Any

from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.objects.rbac_subjects import BINDINGS, CLUSTER_BINDINGS, CLUSTER_ROLES, ROLES
from holdfast.control.access import decide
from holdfast.control.access.rbac.authorizer import grants
from holdfast.control.dashboard.viewer import DashboardViewer
from holdfast.control.timeslice import Slices

RESOURCES = ("namespaces", ROLES, CLUSTER_ROLES, BINDINGS, CLUSTER_BINDINGS, CRD_RESOURCE)
"""A greeting depends on nothing else."""


async def describe(viewer: DashboardViewer) -> dict[str, Any]:
    """Return who the user is, and the namespaces to offer."""
    identity, cache = viewer.identity, viewer.cache
    everywhere = decide(identity, "list", "pods", view=cache).allowed
    sees_all = everywhere or decide(identity, "list", "namespaces", view=cache).allowed
    rights = hashlib.sha256(repr([each.rules for each in grants(cache, identity, "")]).encode())
    names, kinds, slices = [], hashlib.sha256(), Slices()
    for entry in cache.list("namespaces"):
        name = entry.key.name
        own = [it.rules for it in grants(cache, identity, name) if it.binding.metadata.namespace]
        if own:
            rights.update(repr((name, own)).encode())
        if own or sees_all:
            names.append(name)
        await slices.pause()
    for entry in cache.list(CRD_RESOURCE):
        kinds.update(f"{entry.key.name} {entry.revision} ".encode())
        await slices.pause()
    return {
        "user": identity.name,
        "groups": identity.groups,
        "namespaces": names,
        "allNamespaces": everywhere,
        "rights": rights.hexdigest()[:16],
        "kinds": kinds.hexdigest()[:16],
    }
