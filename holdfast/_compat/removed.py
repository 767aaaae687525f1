"""Functions and values that Holdfast had in an earlier release and no longer has.

The product does not use this module. Programs reach it under the old names in `renamed.toml`. Each
function accepts the arguments of every release that had it. The validators append their field
errors to `found`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from inspect import Parameter, Signature
from typing import Any

from holdfast.api.client import Event, decoding
from holdfast.api.describe.related import RelatedObjects
from holdfast.api.kinds import Kind
from holdfast.api.kinds.kind import AGE, NAME, Column
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.pods import containers, probes, security
from holdfast.api.rpc.v1.resources_pb2 import WatchEvent

_DEFAULT_GRACE_PERIOD_S = 30

SERVICE_ACCOUNT_COLUMNS = (
    NAME,
    Column("Secrets", "integer", 0, lambda account, _now: str(len(account.secrets))),
    AGE,
)


def with_released_constructor(
    current: type, required: str, optional: str = "", convert: Callable[..., Any] = dict
) -> type:
    """Return a stand-in for a class that creates its instances from a release's parameters.

    `required` and `optional` list their names in order. `convert` turns the given arguments into
    the keyword arguments of `current`. A subclass of the stand-in has the current constructor.
    """
    kind = Parameter.POSITIONAL_OR_KEYWORD
    signature = Signature(
        [Parameter(name, kind) for name in required.split()]
        + [Parameter(name, kind, default=...) for name in optional.split()]
    )

    class StandIn(type):
        def __call__(cls, *args: Any, **kwargs: Any) -> Any:
            if cls is not stand_in:
                return super().__call__(*args, **kwargs)
            return current(**convert(**signature.bind(*args, **kwargs).arguments))

        def __instancecheck__(cls, instance: object) -> bool:
            return issubclass(type(instance), current if cls is stand_in else cls)

    stand_in = StandIn(current.__name__, (current,), {"__signature__": signature})
    return stand_in


Related = with_released_constructor(
    RelatedObjects, "", "events pods replica_sets slices ranges quotas"
)


def decode_event(
    message_type: type[Any] | Kind | None = None,
    item: WatchEvent | None = None,
    kind: Kind | None = None,
) -> Event:
    """Decode the watch event `item`. Release 0.1.0 passed a kind instead of its message type."""
    source = kind or message_type
    if source is None or item is None:
        raise TypeError("a kind or message type and an event are required")
    return decoding.watch_event(source.message if isinstance(source, Kind) else source, item)


def validate_container(
    container: Any,
    path: str,
    volumes: Collection[str],
    found: FieldErrors,
    *,
    init: bool | None = None,
) -> None:
    """Validate a container of a pod whose volumes have the names in `volumes`.

    `init` says whether it is an init container. Release 0.1.0 required that argument. If it is
    given, the container's user and group IDs and its probes are validated too.
    """
    is_claim_by_volume = volumes if isinstance(volumes, Mapping) else dict.fromkeys(volumes, False)
    containers.validate_container(container, path, is_claim_by_volume, found)
    if init is not None:
        validate_user_ids(container.securityContext, f"{path}.securityContext", found)
        validate_probes(container, path, found=found, init=init)


def validate_probes(
    container: Any,
    path: str,
    grace_s: int | FieldErrors = _DEFAULT_GRACE_PERIOD_S,
    found: FieldErrors | None = None,
    *,
    init: bool,
) -> None:
    """Validate a container's probes and hooks.

    `grace_s` is the pod's termination grace period. Release 0.1.0 had no such argument, and passed
    `found` in its position.
    """
    if isinstance(grace_s, FieldErrors):
        found = grace_s
        grace_s = _DEFAULT_GRACE_PERIOD_S
    if found is None:
        raise TypeError("the argument found is required")
    probes.validate_probes(container, path, grace_s, found, init=init)


def validate_user_ids(context: Any, path: str, found: FieldErrors) -> None:
    """Validate the user and group of a container's or a pod's security context."""
    for field in ("runAsUser", "runAsGroup"):
        if context.HasField(field) and not 0 <= getattr(context, field) <= security.ID_MAX:
            found.invalid(f"{path}.{field}", getattr(context, field), security.ID_RULE)


def gateway_definitions() -> list[Any]:
    """Return the shipped CustomResourceDefinitions of Gateway API."""
    from holdfast.control.features.gateway.setup import GATEWAY_API
    from holdfast.control.registry import shipped_crds

    return shipped_crds.shipped_definitions(GATEWAY_API)


async def install_gateway_crds(registry: Any, cache: Any) -> None:
    """Install the CustomResourceDefinitions of Gateway API if that is still to be done."""
    from holdfast.control.features.gateway.setup import GATEWAY_API
    from holdfast.control.registry import shipped_crds

    await shipped_crds.install_crds(registry, cache, GATEWAY_API)


def format_bytes(count: int) -> str:
    """Return an amount of data such as "12Mi" or "1.5Gi"."""
    return f"{count / (1 << 30):.1f}Gi" if count >= 1 << 30 else f"{-(-count >> 20)}Mi"


def format_size(total_bytes: int) -> str:
    """Format a size, such as "812 bytes", "55.5 kB" or "218.3 MB"."""
    if total_bytes < 1_000:
        return f"{total_bytes} bytes"
    for unit, factor in (("kB", 1e3), ("MB", 1e6)):
        if total_bytes < factor * 1_000:
            return f"{total_bytes / factor:.1f} {unit}"
    return f"{total_bytes / 1e9:.1f} GB"
