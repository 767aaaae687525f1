"""Decides which values the change history must not store.

The values of Secrets are never stored. People also put credentials into environment variables,
ConfigMaps and custom resources, so the history hides whatever is named or looks like one. That is
a heuristic, which prefers hiding too much.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re

_WORDS = (
    r"passw(or)?d|passphrase|(?<![a-z])(pass|pwd|pw|dsn|auth)(?![a-z])|token|credential|bearer "
    r"|authorization(?!\.k8s\.io)|(api|private|access|signing|encryption|license).?key|[_.-]key\b"
)
_NAME = re.compile(rf"{_WORDS}|secret(?!s?(name|ref|keyref))|^key$")
_TEXT = re.compile(rf'{_WORDS}|secret(?!s"|s?(name|ref|keyref))|://[^/@\s]+@')
_REFERENCES = ("image", "name", "secretName")
"""The fields that name another thing, such as the image "token-service:1"."""
_PUBLIC_IN_SECRETS = (
    "type",
    "immutable",
    "metadata.labels.",
    "metadata.finalizers",
    "metadata.ownerReferences",
)


def is_secret_name(name: str) -> bool:
    """Return whether a field, map key or variable of this name probably holds a credential."""
    return _NAME.search(name.lower()) is not None


def is_secret(resource: str, path: str, values: tuple[str, ...], *, has_secret_name: bool) -> bool:
    """Return whether the values of a field must be hidden.

    `has_secret_name` says whether `is_secret_name` holds for the field or for one that contains it.
    """
    if resource == "secrets":
        return not path.startswith(_PUBLIC_IN_SECRETS)
    if path.startswith("binaryData.") or resource == "placedobjects.holdfast.dev":
        return True
    if path.rpartition(".")[2] in _REFERENCES and not path.startswith("data."):
        return False
    return has_secret_name or any(_TEXT.search(value.lower()) for value in values)
