"""Removes secrets from the objects and the text that go into a support bundle.

Objects lose every field in which users put free text for their programs. All remaining text then
loses whatever looks like a credential, and the words that occur in the cluster's Secrets.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import Any

from holdfast.system.text.redaction import REDACTED, Redactor

_WHOLE_KINDS = re.compile(
    "ClusterUpgrade|CronJob|CSI.*|DaemonSet|Deployment|EndpointSlice|Event|Gateway(Class)?"
    "|(GRPC|HTTP|TLS)Route|HorizontalPodAutoscaler|Ingress(Class)?|Job|Lease|LimitRange|Machine"
    "|Namespace|NetworkPolicy|Node|PersistentVolume(Claim)?|Pod(DisruptionBudget)?|PriorityClass"
    "|ReplicaSet|ResourceQuota|(Cluster)?Role(Binding)?|Service(CIDR|LevelObjective)?|StatefulSet"
    "|StorageClass|VolumeAttachment|VolumeMove|ClusterNetwork|StoragePool|NodeClaim"
)
"""The kinds whose fields are known. Of any other, only metadata and conditions are kept."""
_KNOWN_GROUPS = re.compile(r"v1|(\w+|.*\.k8s\.io|(.*\.)?holdfast\.dev)/.*")
_FREE_TEXT = re.compile(
    r"\.(annotations|args|command|mountOptions|options|parameters|volumeAttributes"
    r"|terminated\.message|(env|httpHeaders|headers|queryParams|add|set)\.value)\Z"
)


class BundleRedactor(Redactor):
    """Learns secret words from objects, so give it all of them before any text."""

    def redact_object(self, tree: dict[str, Any]) -> Any:
        """Return the part of an object that may be shared."""
        if _WHOLE_KINDS.fullmatch(tree["kind"]) and _KNOWN_GROUPS.fullmatch(tree["apiVersion"]):
            return self._redact(tree, "")
        kept = {key: tree[key] for key in ("apiVersion", "kind", "metadata")}
        if isinstance(status := tree.get("status"), dict):
            fields = ("phase", "reason", "conditions")
            kept["status"] = {key: status[key] for key in fields if key in status}
        return self._redact(kept, "")

    def _redact(self, value: Any, path: str) -> Any:
        if _FREE_TEXT.search(path):
            return dict.fromkeys(value, REDACTED) if isinstance(value, dict) else REDACTED
        if isinstance(value, list):
            return [self._redact(item, path) for item in value]
        if not isinstance(value, dict):
            return value
        if path.endswith(".env"):
            self.learn_variable(value.get("name", ""), value.get("value", ""))
        fields = (key for key in value if key != "managedFields")
        return {key: self._redact(value[key], f"{path}.{key}") for key in fields}
