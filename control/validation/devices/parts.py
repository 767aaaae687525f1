"""Validators shared by DeviceClasses, ResourceClaims and ResourceSlices.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, TypeVar

import orjson

from holdfast.api.objects.storage.claim_spec import driver_name
from holdfast.api.values import names
from holdfast.control import cel
from holdfast.control.cel import types

if TYPE_CHECKING:
    from holdfast.api.objects.field_errors import FieldErrors
    from holdfast.api.resource.v1 import resource_pb2 as resource

Item = TypeVar("Item")
ITEMS_MAX = 32  # the default limit on the length of a list
TEXT_BYTES_MAX = 10 * 1024  # the limit on a CEL expression, and on opaque driver parameters
IDENTIFIER_BYTES_MAX = 32  # the limit on an attribute name, without its domain
_IDENTIFIER = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_DEVICE = types.object_of(
    "kubernetes.DRADevice",
    {
        "driver": types.STRING,
        "allowMultipleAllocations": types.BOOL,
        "attributes": types.map_of(types.map_of()),
        "capacity": types.map_of(types.map_of(types.CelType("kubernetes.Quantity"))),
    },
)


def items_with_paths(
    items: Sequence[Item],
    field_path: str,
    errors: FieldErrors,
    max_items: int = ITEMS_MAX,
    key: Callable[[Item], str] | None = None,
) -> Iterator[tuple[Item, str]]:
    """Yield each item of the list at `field_path`, together with the item's own field path.

    A list with more than `max_items` items is reported in `errors`, and nothing is yielded. If
    `key` is given, items with equal keys are reported as duplicates.
    """
    if len(items) > max_items:
        errors.too_many(field_path, len(items), max_items)
        return
    seen: set[str] = set()
    for index, item in enumerate(items):
        if key is not None:
            errors.unique(f"{field_path}[{index}]", key(item), seen)
        yield item, f"{field_path}[{index}]"


def validate_selectors(
    items: Sequence[resource.DeviceSelector], path: str, errors: FieldErrors
) -> None:
    """Validate device selectors, whose CEL expressions must compile to a boolean."""
    for selector, item_path in items_with_paths(items, path, errors):
        source = selector.cel.expression
        if not selector.HasField("cel"):
            errors.required(f"{item_path}.cel")
        elif len(source.encode()) > TEXT_BYTES_MAX:
            errors.too_long(f"{item_path}.cel.expression", TEXT_BYTES_MAX)
        else:
            try:
                cel.compile(source, {"device": _DEVICE}, types.BOOL)
            except cel.CompileError as error:
                errors.invalid(
                    f"{item_path}.cel.expression", source, f"compilation failed: {error}"
                )


def validate_opaque_configuration(
    item: resource.DeviceConfiguration, field_path: str, errors: FieldErrors
) -> None:
    """Validate an opaque driver configuration at `field_path`.

    Its parameters must be a JSON object.
    """
    if not item.HasField("opaque"):
        errors.required(f"{field_path}.opaque")
        return
    driver_name(item.opaque.driver, f"{field_path}.opaque.driver", errors)
    data, field_path = item.opaque.parameters.raw, f"{field_path}.opaque.parameters"
    if not data:
        errors.required(field_path)
    elif len(data) > TEXT_BYTES_MAX:
        errors.too_long(field_path, TEXT_BYTES_MAX)
    elif not _is_object(data):
        errors.invalid_unquoted(field_path, "must be a JSON object")


def _is_object(data: bytes) -> bool:
    try:
        return isinstance(orjson.loads(data), dict)
    except orjson.JSONDecodeError:
        return False


def pool_name(name: str, field_path: str, errors: FieldErrors) -> None:
    """Validate a pool name at `field_path`: DNS subdomains separated by slashes."""
    if len(name) > names.SUBDOMAIN_BYTES_MAX:
        errors.too_long(field_path, names.SUBDOMAIN_BYTES_MAX)
    errors.name(field_path, name, next(filter(None, map(names.subdomain, name.split("/"))), ""))


def attribute_name(name: str, field_path: str, errors: FieldErrors) -> None:
    """Validate an attribute name at `field_path`: a C identifier with an optional "domain/"."""
    domain, slash, identifier = name.rpartition("/")
    if slash:
        driver_name(domain, field_path, errors)
    if len(identifier) > IDENTIFIER_BYTES_MAX:
        errors.too_long(field_path, IDENTIFIER_BYTES_MAX)
    rule = "must consist of letters, digits and '_', and not begin with a digit"
    errors.name(field_path, identifier, "" if _IDENTIFIER.fullmatch(identifier) else rule)
