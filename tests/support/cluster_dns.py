"""The address and the manifest of the cluster's DNS Service."""

from __future__ import annotations

from typing import Any

from holdfast.api.objects.dns_service import NAME, NAMESPACE

DNS_IP = "10.96.0.10"


def manifest(name: str = NAME, **spec: Any) -> dict[str, Any]:
    metadata = {"name": name, "namespace": NAMESPACE}
    return {"metadata": metadata, "spec": {"ports": [{"port": 53}], **spec}}
