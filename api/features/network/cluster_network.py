"""The names and rules of ClusterNetwork: who may reach pods, and whether nodes encrypt.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from enum import StrEnum
from typing import TYPE_CHECKING

from holdfast.api.objects.network_access import NETWORKS, NetworkAccess, is_closed, parse_source
from holdfast.api.values import times

if TYPE_CHECKING:
    from holdfast.api.clusternetworks.v1.clusternetworks_pb2 import ClusterNetwork
    from holdfast.api.objects.field_errors import FieldErrors

RESOURCE = NETWORKS
NAME = "default"
KEY = (RESOURCE, "", NAME)
ROTATION_INTERVAL_S_MIN = 3600
TEXT_BYTES_MAX = 128
SOURCES_MAX = 256
CLOSE_COMMAND = "holdfast network access closed"
OPEN_EFFECT = (
    "any machine that can send to a node reaches the gateway's node ports and, with a route, all "
    "pods and Services"
)


class EncryptionMode(StrEnum):
    """The values of `spec.encryption`."""

    AUTO = "Auto"
    WIREGUARD = "WireGuard"
    NONE = "None"


MODES = {mode.lower(): mode for mode in EncryptionMode}
"""The modes as the command line spells them."""


class EncryptionPhase(StrEnum):
    """The values of `status.phase`."""

    OFF = "Off"
    ENABLING = "Enabling"
    ENCRYPTED = "Encrypted"
    DISABLING = "Disabling"


CHANGING = (EncryptionPhase.ENABLING, EncryptionPhase.DISABLING)


def access_summary(network: ClusterNetwork) -> str:
    """Return a sentence without a period that says who can reach what is not published."""
    if not is_closed(network):
        return f"the network is open: {OPEN_EFFECT}"
    sources = ", ".join(network.spec.allowedSources)
    others = f"other machines, except for {sources}," if sources else "other machines"
    return f"the network is closed: {others} reach only what is published"


def rotation_interval_s(network: ClusterNetwork) -> float:
    """Return the time between key rotations, which may be infinite. Raises ValueError."""
    text = network.spec.keyRotationInterval
    return math.inf if text == "Never" else times.parse_field_duration_s(text)


def name_rule(name: str) -> str:
    """Return why a name is invalid, or ""."""
    return "" if name == NAME else f'must be "{NAME}", because a cluster has only one'


def default(network: ClusterNetwork) -> None:
    """Fill in the mode and the interval."""
    spec = network.spec
    spec.encryption = spec.encryption or EncryptionMode.AUTO.value
    spec.keyRotationInterval = spec.keyRotationInterval or "30d"


def validate(network: ClusterNetwork, errors: FieldErrors) -> None:
    """Report the field errors of a ClusterNetwork."""
    spec = network.spec
    errors.one_of("spec.encryption", spec.encryption, tuple(map(str, EncryptionMode)))
    _validate_access(network, errors)
    for field in ("keyRotationInterval", "keyRotationRequest"):
        if len(getattr(spec, field).encode()) > TEXT_BYTES_MAX:
            errors.too_long(f"spec.{field}", TEXT_BYTES_MAX)
            return
    try:
        is_valid = rotation_interval_s(network) >= ROTATION_INTERVAL_S_MIN
    except ValueError:
        is_valid = False
    if not is_valid:
        rule = "must be a duration of at least 1h, such as 30d, or Never"
        errors.invalid("spec.keyRotationInterval", spec.keyRotationInterval, rule)


def _validate_access(network: ClusterNetwork, errors: FieldErrors) -> None:
    spec = network.spec
    if spec.access:
        errors.one_of("spec.access", spec.access, tuple(map(str, NetworkAccess)))
    if len(spec.allowedSources) > SOURCES_MAX:
        errors.too_many("spec.allowedSources", len(spec.allowedSources), SOURCES_MAX)
        return
    for index, text in enumerate(spec.allowedSources):
        if parse_source(text) is None:
            rule = "must be an address, or a CIDR range without host bits, such as 192.0.2.0/24"
            errors.invalid(f"spec.allowedSources[{index}]", text, rule)
