"""JSON patch (RFC 6902): a list of operations that is applied atomically.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from copy import deepcopy
from typing import Any

import jsonpatch

from holdfast.api.errors import ApiError, Reason

OPERATIONS_MAX = 1000  # per patch; each takes about 30 µs
COPIED_MAX = 100_000  # the total number of values that "copy" operations may create
COPIED_BYTES_MAX = 3 << 20  # the total length of their keys and strings


class PatchTestError(ApiError):
    """A `test` operation found a different value."""


def json_patch(tree: Any, patch: Any) -> Any:
    """Return the result of applying a JSON patch to `tree`.

    Raises ApiError: BadRequest if the patch is malformed, or Invalid if an operation fails, for
    example because of a missing path or a failed `test`. A patch with more than `OPERATIONS_MAX`
    operations is rejected as too large.
    """
    if not isinstance(patch, list):
        raise ApiError(Reason.BAD_REQUEST, "a JSON patch must be an array of operations")
    if len(patch) > OPERATIONS_MAX:
        raise ApiError(Reason.TOO_LARGE, f"a JSON patch has at most {OPERATIONS_MAX} operations")
    # Operations work in place, even on values that earlier operations added.
    tree, copied, copied_bytes = deepcopy(tree), 0, 0
    for index, operation in enumerate(deepcopy(patch)):
        if not isinstance(operation, dict):
            raise _malformed_error(index, "is not an object")
        if operation.get("op") == "copy":
            count, text_bytes = _size_of_source(tree, operation, index)
            copied, copied_bytes = copied + count, copied_bytes + text_bytes
            if copied > COPIED_MAX:
                raise _operation_error(index, operation, f"it copies more than {COPIED_MAX} values")
            if copied_bytes > COPIED_BYTES_MAX:
                reason = f"it copies more than {COPIED_BYTES_MAX >> 20} MiB"
                raise _operation_error(index, operation, reason)
        tree = _apply(tree, operation, index)
    return tree


def _apply(tree: Any, operation: dict[str, Any], index: int) -> Any:
    try:
        return jsonpatch.apply_patch(tree, [operation], in_place=True)
    except jsonpatch.JsonPatchTestFailed:
        failed = _operation_error(index, operation, "the value there is different")
        raise PatchTestError(failed.reason, failed.message) from None
    except jsonpatch.InvalidJsonPatch as error:
        raise _malformed_error(index, str(error)) from None
    except (jsonpatch.JsonPatchException, jsonpatch.JsonPointerException, TypeError) as error:
        raise _operation_error(index, operation, _without_object(error)) from None


def _size_of_source(tree: Any, operation: dict[str, Any], index: int) -> tuple[int, int]:
    source = operation.get("from")
    if not isinstance(source, str):
        raise _malformed_error(index, 'a copy needs "from"')
    try:
        return _size(jsonpatch.JsonPointer(source).resolve(tree))
    except (jsonpatch.JsonPointerException, TypeError) as error:
        raise _operation_error(index, operation, _without_object(error)) from None


def _without_object(error: Exception) -> str:
    """Return the library's message without the object that may end it, which may be a Secret."""
    return str(error).partition(" in {")[0]


def _size(value: Any) -> tuple[int, int]:
    """Return the number of values in a tree, and the length of its keys and strings."""
    count, text_bytes, todo = 0, 0, [value]
    while todo:
        count += 1
        item = todo.pop()
        if isinstance(item, dict):
            text_bytes += sum(map(len, item))
            todo += item.values()
        elif isinstance(item, list):
            todo += item
        elif isinstance(item, str):
            text_bytes += len(item)
    return count, text_bytes


def _malformed_error(index: int, reason: str) -> ApiError:
    return ApiError(Reason.BAD_REQUEST, f"operation {index} of the JSON patch: {reason}")


def _operation_error(index: int, operation: dict[str, Any], reason: str) -> ApiError:
    summary = f"{operation.get('op')} {operation.get('path')}"
    return ApiError(
        Reason.INVALID, f"operation {index} of the JSON patch ({summary}) failed: {reason}"
    )
