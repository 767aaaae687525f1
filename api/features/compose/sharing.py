"""Decide which volumes become replicated ReadWriteMany claims, which any node can mount.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import posixpath
import re

from holdfast.api.features.compose.context import ComposeConversion, PodDraft, Tree
from holdfast.api.objects.storage import replicated

SIZE = "10Gi"
"""The default size of such a claim. It is enforced, but takes no space until it is written."""
_SOCKET_PATH = re.compile(r"^/(var/)?(run|tmp)(/|$)|sock")
"""Where programs put Unix sockets, which connect only the processes of one node."""


def shared_class(conversion: ComposeConversion, name: str, mount: Tree) -> str:
    """Return the class of a mount's claim if that is ReadWriteMany, or else ""."""
    options, project = conversion.options, conversion.project
    if name in options.claim_sizes:  # An existing claim cannot change.
        return options.shared_claims.get(name, "")
    if not options.has_pool or "source" not in mount:
        return ""
    is_named = mount["type"] == "volume"
    if is_named and project.model["volumes"].get(mount["source"], {}).get("driver") == "local":
        return ""
    uses = [
        (service, other["target"])
        for service, settings in project.services.items()
        for other in settings.get("volumes", ())
        if posixpath.normpath(other.get("source", "")) == mount["source"]
    ]
    pods = sum(max(1, project.replicas(service)) for service in dict(uses))
    has_sockets = any(_SOCKET_PATH.search(target) for _, target in uses)
    return replicated.CLASS if pods > 1 and not has_sockets else ""


def has_rivals(pod: PodDraft) -> bool:
    """Return whether another pod may fill one of a service's volumes at the same time."""

    def named(service: Tree) -> set[str]:
        mounts = service.get("volumes", ())
        return {each["source"] for each in mounts if each["type"] == "volume" and "source" in each}

    others = (each for name, each in pod.conversion.project.services.items() if name != pod.name)
    return pod.replicas > 1 or any(named(pod.service) & named(other) for other in others)


def is_on_all_nodes(conversion: ComposeConversion, name: str) -> bool:
    """Return whether a converted claim leaves its pods free to run on different nodes."""
    claim = conversion.objects.get(("PersistentVolumeClaim", name))
    return claim is not None and claim["spec"].get("storageClassName") == replicated.CLASS
