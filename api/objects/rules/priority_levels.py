"""Defaulting and validation of PriorityLevelConfigurations.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any

from holdfast.api.messages import set_defaults
from holdfast.api.objects.flowcontrol import EXEMPT

if TYPE_CHECKING:
    from holdfast.api.flowcontrol.v1 import flowcontrol_pb2 as flowcontrol
    from holdfast.api.objects.field_errors import FieldErrors

SHARES = 30
"""The default `nominalConcurrencyShares` of a Limited priority level."""
QUEUES_MAX = 10_000_000
HAND_BITS_MAX = 60
"""The most hash bits that shuffle sharding may need to pick a hand of queues."""
_QUEUING_DEFAULTS = {"queues": 64, "handSize": 8, "queueLengthLimit": 50}


def default(level: flowcontrol.PriorityLevelConfiguration) -> None:
    """Default a level's concurrency shares and queue sizes, and `lendablePercent` to 0."""
    spec = level.spec
    if spec.HasField("exempt"):
        _default_shares(spec.exempt, 0)
    if spec.HasField("limited"):
        _default_shares(spec.limited, SHARES)
    if spec.limited.limitResponse.HasField("queuing"):
        queuing = spec.limited.limitResponse.queuing
        for name, value in _QUEUING_DEFAULTS.items():
            setattr(queuing, name, getattr(queuing, name) or value)


def _default_shares(config: Any, shares: int) -> None:
    if not config.HasField("nominalConcurrencyShares"):
        config.nominalConcurrencyShares = shares
    set_defaults(config, lendablePercent=0)


def validate(level: flowcontrol.PriorityLevelConfiguration, errors: FieldErrors) -> None:
    """Validate a level. It may set `spec.exempt` or `spec.limited` only if its type matches."""
    spec = level.spec
    if (level.metadata.name == EXEMPT) != (spec.type == "Exempt"):
        errors.invalid(
            "spec.type", spec.type, f'must be Exempt if and only if the name is "{EXEMPT}"'
        )
    errors.one_of("spec.type", spec.type, ("Exempt", "Limited"))
    if spec.type == "Exempt":
        if spec.HasField("limited"):
            errors.forbidden("spec.limited", "the type is Exempt")
        shares = spec.exempt.nominalConcurrencyShares
        errors.not_negative("spec.exempt.nominalConcurrencyShares", shares)
    elif spec.type == "Limited":
        if spec.HasField("exempt"):
            errors.forbidden("spec.exempt", "the type is Limited")
        if spec.HasField("limited"):
            _validate_limited(spec.limited, "spec.limited", errors)
        else:
            errors.required("spec.limited")


def _validate_limited(
    limited: flowcontrol.LimitedPriorityLevelConfiguration, path: str, errors: FieldErrors
) -> None:
    errors.not_negative(f"{path}.nominalConcurrencyShares", limited.nominalConcurrencyShares)
    errors.not_negative(f"{path}.borrowingLimitPercent", limited.borrowingLimitPercent)
    response, path = limited.limitResponse, f"{path}.limitResponse"
    errors.one_of(f"{path}.type", response.type, ("Queue", "Reject"))
    if response.type == "Reject" and response.HasField("queuing"):
        errors.forbidden(f"{path}.queuing", "the type is Reject")
    elif response.type == "Queue" and not response.HasField("queuing"):
        errors.required(f"{path}.queuing")
    elif response.type == "Queue":
        _validate_queuing(response.queuing, f"{path}.queuing", errors)


def _validate_queuing(
    queuing: flowcontrol.QueuingConfiguration, path: str, errors: FieldErrors
) -> None:
    if queuing.queueLengthLimit <= 0:
        errors.invalid(f"{path}.queueLengthLimit", queuing.queueLengthLimit, "must be positive")
    errors.between(f"{path}.queues", queuing.queues, 1, QUEUES_MAX)
    if not 0 < queuing.handSize <= queuing.queues:
        errors.invalid(f"{path}.handSize", queuing.handSize, "must be between 1 and queues")
    elif queuing.handSize * math.log2(queuing.queues) > HAND_BITS_MAX:
        detail = f"queues to the power of handSize must fit in {HAND_BITS_MAX} bits"
        errors.invalid(f"{path}.handSize", queuing.handSize, detail)
