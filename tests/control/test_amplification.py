"""A small object must not cause a huge error, document or defaulted object (I18)."""

from __future__ import annotations

import tracemalloc
from collections.abc import Callable

import orjson
import pytest

from holdfast.api import codec
from holdfast.api.codec.indentation import INDENTATION_BYTES_MAX, indent_json
from holdfast.api.crd import defaulting, pruning
from holdfast.api.crd.schemas import StructuralSchema
from holdfast.api.errors import FIELD_ERRORS_MAX, ApiError, invalid
from holdfast.api.managedfields.fieldsets import FieldSet
from holdfast.api.managedfields.owners import APPLY, FieldOwner
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.pods.defaults import pull_policy
from holdfast.api.objects.pods.resources import is_extended
from holdfast.api.patches.json_patch import json_patch
from holdfast.api.values import names
from holdfast.control.fieldmanager.updater import conflict_error
from holdfast.control.validation.crd import structural, values
from holdfast.system.structures.sized_caches import KEY_BYTES_MAX, sized_cache

LONG_KEY, COUNT = "k" * 20_000, 1000


def map_of(schema: dict) -> StructuralSchema:
    return StructuralSchema({"type": "object", "additionalProperties": schema})


def nested(value: object) -> object:
    for _ in range(90):
        value = {"a": value}
    return value


@pytest.mark.parametrize("items", [{"type": "string"}, {"allOf": [{"minimum": 1}]}])
def test_an_error_names_the_first_invalid_fields_and_counts_the_others(items: dict) -> None:
    errors = FieldErrors()
    values.check({LONG_KEY: [0] * COUNT}, map_of({"type": "array", "items": items}), "", errors)
    assert len(errors) >= COUNT and sum(len(str(cause)) for cause in errors) < 1 << 20
    error = invalid("Blob", "a", errors)
    assert len(error.causes) == FIELD_ERRORS_MAX
    assert error.message.endswith(f", and {len(errors) - FIELD_ERRORS_MAX} more]")


def test_the_sorted_errors_of_a_schema_still_name_their_fields() -> None:
    errors, untyped = FieldErrors(), {str(number): {} for number in range(COUNT)}
    structural.check({"type": "object", "properties": untyped}, "spec", errors)
    assert len(errors) == COUNT
    assert all(cause.field for cause in invalid("CustomResourceDefinition", "a", errors).causes)


def test_all_unknown_fields_are_pruned_and_the_first_are_named() -> None:
    tree = {LONG_KEY: dict.fromkeys(map(str, range(COUNT)), 0)}
    paths = pruning.prune(tree, map_of({"type": "object"}))
    assert tree == {LONG_KEY: {}}
    assert len(paths) == FIELD_ERRORS_MAX and len(paths[0]) < len(LONG_KEY)


def test_a_conflict_counts_the_fields_that_it_does_not_name() -> None:
    fields = FieldSet((f"f:{LONG_KEY}", f"f:{number}") for number in range(COUNT))
    error = conflict_error({FieldOwner(APPLY, "other"): fields}, "Blob", "a")
    assert error.message.startswith(f"Apply failed with {COUNT} conflicts: ")
    assert error.message.endswith(f"\nand {COUNT - len(error.causes)} more")
    assert len(error.message) < 100_000


def test_defaulting_stops_at_the_size_limit() -> None:
    item = {"type": "object", "properties": {"text": {"type": "string", "default": LONG_KEY}}}
    schema, tree = map_of(item), {str(number): {} for number in range(COUNT)}
    with pytest.raises(ApiError, match="too large once the defaults"):
        defaulting.default(tree, schema, defaulting.ADDED_BYTES_MAX)
    assert len(orjson.dumps(tree)) < 2 * defaulting.ADDED_BYTES_MAX


@pytest.mark.parametrize("value", [[0] * 100_000, "a\n" * 100_000], ids=["list", "lines"])
def test_indentation_is_limited_and_the_document_stays_the_same(value: object) -> None:
    tree = nested(value)
    as_yaml, as_json = codec.dump_yaml(tree).encode(), indent_json(orjson.dumps(tree))
    assert max(len(as_yaml), len(as_json)) < INDENTATION_BYTES_MAX
    assert [document.tree for document in codec.iter_yaml(as_yaml)] == [tree]
    assert orjson.loads(as_json) == tree


@pytest.mark.parametrize("value", [LONG_KEY, {LONG_KEY: 0}], ids=["value", "key"])
def test_a_json_patch_copies_a_limited_amount_of_text(value: object) -> None:
    doubling = [{"op": "copy", "from": "/a", "path": "/a/-"}] * 12
    with pytest.raises(ApiError, match="it copies more than 3 MiB"):
        json_patch({"a": [value]}, doubling)


@pytest.mark.parametrize(
    "examine",
    [names.label, names.label_value, names.config_key, names.ip, pull_policy, is_extended],
    ids=lambda function: function.__name__,
)
def test_long_names_do_not_stay_in_memory(examine: Callable[[str], object]) -> None:
    tracemalloc.start()
    try:
        for number in range(300):
            examine(f"!{number}{LONG_KEY}")
        assert tracemalloc.get_traced_memory()[0] < 2 * KEY_BYTES_MAX
    finally:
        tracemalloc.stop()


def test_a_sized_cache_keeps_results_until_their_arguments_fill_it() -> None:
    calls: list[object] = []
    record = sized_cache(100, bytes_max=10)(calls.append)
    for argument in ("a", "b", "a", ("four", b"seven.."), ("four", b"seven.."), "a", "a"):
        record(argument)
    assert calls == ["a", "b", ("four", b"seven.."), "a"]
