"""Parsing of a namespace's Pod Security labels for the modes enforce, audit and warn.

An invalid level means restricted for enforce, and privileged for the other modes. Without a warn
label, the enforced level is also the level for warn.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import NamedTuple

from holdfast.api.errors import Cause, CauseReason

PREFIX = "pod-security.kubernetes.io/"
LEVELS = ("privileged", "baseline", "restricted")
"""The levels, from least to most strict."""
PRIVILEGED, BASELINE, RESTRICTED = LEVELS
LATEST = 1 << 30
"""The minor version that stands for "latest". It is higher than any real one."""
_VERSION = re.compile(r"v1\.(0|[1-9][0-9]{0,8})")


class PodSecurityLevel(NamedTuple):
    """A Pod Security level as one Kubernetes version defines it."""

    name: str = PRIVILEGED
    minor: int = LATEST
    """The minor version: 30 means v1.30."""

    def __str__(self) -> str:
        return f"{self.name}:{'latest' if self.minor == LATEST else f'v1.{self.minor}'}"


class PodSecurityModes(NamedTuple):
    """The level for each mode. The field names are the suffixes of the labels."""

    enforce: PodSecurityLevel = PodSecurityLevel()
    """Violations of this level reject the pod."""
    audit: PodSecurityLevel = PodSecurityLevel()
    """Violations of this level add an audit annotation."""
    warn: PodSecurityLevel = PodSecurityLevel()
    """Violations of this level return a warning to the client."""


def parse_labels(labels: Mapping[str, str]) -> tuple[PodSecurityModes, list[Cause]]:
    """Return the levels that a namespace's labels select, and the errors in those labels."""
    causes: list[Cause] = []
    levels: dict[str, PodSecurityLevel] = {}
    for mode in PodSecurityModes._fields:
        name, minor = PRIVILEGED, LATEST
        text = labels.get(PREFIX + mode)
        if text is not None:
            name = text
            if text not in LEVELS:
                name = RESTRICTED if mode == "enforce" else PRIVILEGED
                causes.append(_invalid_label(mode, text, f"must be one of {', '.join(LEVELS)}"))
        version = labels.get(f"{PREFIX}{mode}-version", "latest")
        match = _VERSION.fullmatch(version)
        if match:
            minor = int(match[1])
        elif version != "latest":
            causes.append(_invalid_label(f"{mode}-version", version, 'must be "latest" or "v1.x"'))
        levels[mode] = PodSecurityLevel(name, minor)
    enforced = labels.get(PREFIX + "enforce") in LEVELS
    if enforced and PREFIX + "warn" not in labels and levels["enforce"].name != PRIVILEGED:
        has_warn_version = f"{PREFIX}warn-version" in labels
        minor = levels["warn" if has_warn_version else "enforce"].minor
        levels["warn"] = PodSecurityLevel(levels["enforce"].name, minor)
    return PodSecurityModes(**levels), causes


def _invalid_label(label: str, value: str, reason: str) -> Cause:
    path = f"metadata.labels[{PREFIX}{label}]"
    return Cause(CauseReason.INVALID, path, f'Invalid value: "{value}": {reason}')
