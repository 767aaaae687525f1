"""Decide which volumes become replicated ReadWriteMany claims, which any node can mount.

A volume must ask for that. SQLite in WAL mode and Unix sockets work only among the processes of one
machine, and nothing shows whether a volume will hold them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.features.compose.context import ComposeConversion, PodDraft, Tree
from holdfast.api.features.compose.schema import EXTENSION
from holdfast.api.objects.storage import replicated

SIZE = "10Gi"
"""The default size of such a claim. It is enforced, but takes no space until it is written."""


def shared_class(conversion: ComposeConversion, name: str, mount: Tree) -> str:
    """Return the class of a mount's claim if that is ReadWriteMany, or else ""."""
    options = conversion.options
    if name in options.claim_sizes:  # An existing claim cannot change.
        return options.shared_claims.get(name, "")
    return replicated.CLASS if options.has_pool and is_requested(conversion, mount) else ""


def is_requested(conversion: ComposeConversion, mount: Tree) -> bool:
    """Return whether a mount's volume says that several nodes may use it at once."""
    volume = conversion.project.model.get("volumes", {}).get(mount.get("source"), {})
    return bool(volume.get(EXTENSION, {}).get("shared"))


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
