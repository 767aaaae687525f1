"""Removes secrets from the objects and the text that go into a support bundle.

Objects lose every field in which users put free text for their programs. All remaining text then
loses whatever looks like a credential, and the words that occur in the cluster's Secrets.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import Any

REDACTED = "[redacted]"
_VALUE_BYTES_MAX = 4096
_NAME_KEYS = ("namespace", "database", "dbname", "host", "user", "username")
"""Keys of Secrets whose values usually also name objects, which must stay readable."""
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
_WORD = re.compile(r"\\[nrt]|[\w+~.!#$%^*-]{5,}[\w+~!#$%^*-]")
"""A word of six or more characters. An escape of JSON is not part of the word that follows it."""
_SENSITIVE = re.compile("pass|secret|token|key|credential|auth", re.IGNORECASE)
_CREDENTIALS = re.compile(
    r"-----BEGIN [A-Z ]{0,30}PRIVATE KEY-----[\w\s\\+/=]*"
    r"|\b(?:hf\d\.|eyJ)[\w.-]{20,}"
    r"|\bAQ[A-Za-z0-9+/]{36}=="  # a key of Ceph
    r"|(?<=://)[^\s/\"]{1,512}(?=@)"
    r"|(?<=\w\?)[\w-]{1,64}=[^\s\"\\]*"
    r"|(?P<name>\b(?:Bearer|Basic) (?=[\w+/=.-]{16})"
    r"|(?i:password|passwd|secret|token|api[_-]?key)(?:=|\\?\": ?\\?\"))[^\s\"\\]+"
)


class BundleRedactor:
    """Learns secret words from objects, so give it all of them before any text."""

    def __init__(self) -> None:
        self._words: set[str] = set()

    def learn(self, key: str, value: bytes) -> None:
        """Remember a secret value. Of a file with many lines, only the credentials count."""
        if key in _NAME_KEYS:
            return
        lines = value[:_VALUE_BYTES_MAX].decode(errors="replace").strip().splitlines()
        for line in lines:
            if len(lines) == 1:
                self._words.update(_WORD.findall(line))
            elif _SENSITIVE.search(line):
                self._words.update(_WORD.findall(line)[-1:])

    def redact_object(self, tree: dict[str, Any]) -> Any:
        """Return the part of an object that may be shared."""
        if _WHOLE_KINDS.fullmatch(tree["kind"]) and _KNOWN_GROUPS.fullmatch(tree["apiVersion"]):
            return self._redact(tree, "")
        kept = {key: tree[key] for key in ("apiVersion", "kind", "metadata")}
        if isinstance(status := tree.get("status"), dict):
            fields = ("phase", "reason", "conditions")
            kept["status"] = {key: status[key] for key in fields if key in status}
        return self._redact(kept, "")

    def redact_text(self, text: str) -> str:
        """Return the text without credentials and without the words that were learned."""
        text = _CREDENTIALS.sub(rf"\g<name>{REDACTED}", text)
        return _WORD.sub(lambda word: REDACTED if word[0] in self._words else word[0], text)

    def _redact(self, value: Any, path: str) -> Any:
        if _FREE_TEXT.search(path):
            return dict.fromkeys(value, REDACTED) if isinstance(value, dict) else REDACTED
        if isinstance(value, list):
            return [self._redact(item, path) for item in value]
        if not isinstance(value, dict):
            return value
        if path.endswith(".env") and _SENSITIVE.search(value.get("name", "")):
            self.learn(value["name"], value.get("value", "").encode())
        fields = (key for key in value if key != "managedFields")
        return {key: self._redact(value[key], f"{path}.{key}") for key in fields}
