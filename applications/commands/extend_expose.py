"""Lets `holdfast expose --host` serve a Compose service without further flags or policies."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.applications.model import names
from holdfast.cli.features.gateway import extend_expose

if TYPE_CHECKING:
    from holdfast.api.messages import UnknownObject


def register(_command: object) -> None:
    """Add the preparation."""
    extend_expose.preparations.append(_prepare)


def _prepare(exposed: UnknownObject, opts: dict[str, Any]) -> dict[str, str]:
    metadata = exposed.metadata
    if names.SERVICE_LABEL not in metadata.labels or exposed.DESCRIPTOR.name != "Deployment":
        return {}
    opts["name"] = opts["name"] or names.object_name(metadata.name, "site")  # Its own has no ports.
    opts["port"] = opts["port"] or metadata.annotations.get(names.PORTS_ANNOTATION, "")
    labels = exposed.spec.template.metadata.labels
    networks = sorted(key for key in labels if key.startswith(names.NETWORK_LABEL_PREFIX))
    # With a network's label, the policy never selects a pod that is not isolated anyway.
    return {**exposed.spec.selector.matchLabels, networks[0]: "true"} if networks else {}
