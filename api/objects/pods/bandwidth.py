"""The annotations that limit a pod's network bandwidth, in bits per second.

The node passes them with the sandbox to the runtime, which passes them to the CNI bandwidth
plugin. A change therefore takes effect only in a new sandbox.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.values import quantity

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.objects.field_errors import FieldErrors

ANNOTATIONS = ("kubernetes.io/ingress-bandwidth", "kubernetes.io/egress-bandwidth")
BITS_PER_S_MIN, BITS_PER_S_MAX = 10**3, 10**15
"""The range that the runtime accepts."""
RULE = "must be a number of bits per second from 1k to 1P, such as 10M"


def requested_limits(pod: core.Pod) -> dict[str, str]:
    """Return the pod's bandwidth annotations, valid or not."""
    annotations = pod.metadata.annotations
    return {key: annotations[key] for key in ANNOTATIONS if key in annotations}


def valid_limits(pod: core.Pod) -> dict[str, str]:
    """Return the valid bandwidth annotations, with plain numbers as their values.

    The runtime can neither start nor remove a sandbox that has an invalid one.
    """
    rates = {key: _bits_per_s(text) for key, text in requested_limits(pod).items()}
    return {key: str(rate) for key, rate in rates.items() if rate}


def validate(pod: core.Pod, old: core.Pod | None, errors: FieldErrors) -> None:
    """Validate the annotations that a write adds or changes. `old` is None for a new pod."""
    for key, text in requested_limits(pod).items():
        if not _bits_per_s(text) and (old is None or old.metadata.annotations.get(key) != text):
            errors.invalid(f"metadata.annotations[{key}]", text, RULE)


def _bits_per_s(text: str) -> int:
    """Return the rate, or 0 if it is invalid."""
    try:
        rate = quantity.to_int(text)
    except quantity.QuantityError:
        return 0
    return rate if BITS_PER_S_MIN <= rate <= BITS_PER_S_MAX else 0
