"""`FieldErrors`, the list in which validators collect errors, like Kubernetes' `field.ErrorList`.

A validator takes a value, its path and the list. It continues after an error, so that one response
reports everything that must be fixed. Callers build paths as strings. The wording follows
apimachinery's util/validation/field.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

import orjson

from holdfast.api.errors import FIELD_ERRORS_MAX, Cause, CauseReason

IMMUTABLE = "field is immutable"
_QUOTED_MAX = 200
_PATH_CHARACTERS_MAX = 1024
_MESSAGE_CHARACTERS_MAX = 8192
_UNNAMED = {reason: Cause(reason, "", "another field is invalid") for reason in CauseReason}


def child_path(path: str, name: str) -> str:
    """Return the path of a field that a user has named. A very long path is cut off."""
    return (f"{path}.{name}" if path else name)[:_PATH_CHARACTERS_MAX]


def entry_path(path: str, key: str) -> str:
    """Like `child_path`, for the notation `labels[app]`."""
    return f"{path}[{key}]"[:_PATH_CHARACTERS_MAX]


def _quote(value: object) -> str:
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, int | float):
        return str(value)
    if isinstance(value, dict | list):
        text = orjson.dumps(value, option=orjson.OPT_SORT_KEYS).decode()
        return text if len(text) <= _QUOTED_MAX else text[:_QUOTED_MAX] + "…"
    text = str(value)
    excerpt = text if len(text) <= _QUOTED_MAX else text[:_QUOTED_MAX] + "…"
    return '"' + excerpt.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n") + '"'


class FieldErrors(list[Cause]):
    """The field errors found so far, with a method for adding each type of error.

    A small object can have a million errors. After `FIELD_ERRORS_MAX`, only their reasons are kept.
    """

    def _add(self, reason: CauseReason, path: str, message: str) -> None:
        self.append(Cause(reason, path[:_PATH_CHARACTERS_MAX], message[:_MESSAGE_CHARACTERS_MAX]))

    def append(self, cause: Cause, /) -> None:
        """Add an error."""
        super().append(cause if len(self) < FIELD_ERRORS_MAX else _UNNAMED[cause.reason])

    def extend(self, causes: Iterable[Cause], /) -> None:
        """Add errors. Unlike `+=`, this observes the limit."""
        for cause in causes:
            self.append(cause)

    def required(self, path: str, detail: str = "") -> None:
        """Report a required field that is not set."""
        self._add(CauseReason.REQUIRED, path, "Required value" + (f": {detail}" if detail else ""))

    def invalid(self, path: str, value: object, detail: str) -> None:
        """Report an invalid value. `detail` states the rule."""
        message = f"Invalid value: {_quote(value)}: {detail}"
        self._add(CauseReason.INVALID, path, message)

    def invalid_unquoted(self, path: str, detail: str) -> None:
        """Report an invalid value without quoting it."""
        self._add(CauseReason.INVALID, path, f"Invalid value: {detail}")

    def wrong_type(self, path: str, value: object, detail: str) -> None:
        """Report a value of the wrong JSON type or string format."""
        message = f"Invalid value: {_quote(value)}: {detail}"
        self._add(CauseReason.TYPE_INVALID, path, message)

    def unsupported(self, path: str, value: object, supported: Iterable[str]) -> None:
        """Report a value that is not one of the `supported` ones."""
        words = ", ".join(_quote(word) for word in supported)
        message = f"Unsupported value: {_quote(value)}: supported values: {words}"
        self._add(CauseReason.NOT_SUPPORTED, path, message)

    def duplicate(self, path: str, value: object) -> None:
        """Report a duplicate of a value that must be unique."""
        self._add(CauseReason.DUPLICATE, path, f"Duplicate value: {_quote(value)}")

    def forbidden(self, path: str, detail: str) -> None:
        """Report a field that may not be set or changed here."""
        self._add(CauseReason.FORBIDDEN, path, f"Forbidden: {detail}")

    def not_found(self, path: str, value: object) -> None:
        """Report a reference to something that the object does not contain."""
        self._add(CauseReason.NOT_FOUND, path, f"Not found: {_quote(value)}")

    def too_long(self, path: str, bytes_max: int) -> None:
        """Report a value that exceeds its size limit."""
        self._add(CauseReason.TOO_LONG, path, f"Too long: may not be more than {bytes_max} bytes")

    def not_implemented(self, path: str, detail: str) -> None:
        """Report a field that Kubernetes has but Holdfast does not support."""
        self._add(CauseReason.NOT_BUILT, path, detail)

    def too_many(self, path: str, number: int, max_items: int) -> None:
        """Report a list that has `number` items, although at most `max_items` are allowed."""
        message = f"Too many: {number}: must have at most {max_items} items"
        self._add(CauseReason.TOO_MANY, path, message)

    def rule(self, path: str, value: object, broken: str) -> None:
        """Report `value` as invalid if `broken` is not empty.

        `broken` is the message of the violated rule, as the validators in `api.values.names` return
        it.
        """
        if broken:
            self.invalid(path, value, broken)

    def name(self, path: str, value: str, broken: str) -> None:
        """Report a name that is empty, or that is invalid. `broken` is as for `rule`."""
        if not value:
            self.required(path)
        elif broken:
            self.invalid(path, value, broken)

    def one_of(self, path: str, value: str, supported: tuple[str, ...]) -> None:
        """Check that a required value is one of the `supported` ones."""
        if value not in supported:
            if value:
                self.unsupported(path, value, supported)
            else:
                self.required(path, "one of " + ", ".join(supported))

    def among(self, path: str, value: str, supported: Collection[str]) -> None:
        """Like `one_of`, but report an empty value as unsupported instead of as missing."""
        if value not in supported:
            self.unsupported(path, value, supported)

    def unique(self, path: str, value: str, seen: set[str]) -> None:
        """Check that a value is not among those `seen` so far, and add it to them."""
        if value in seen:
            self.duplicate(path, value)
        seen.add(value)

    def between(self, path: str, value: int, minimum: int, maximum: int) -> None:
        """Check that a number is within a range, which includes both limits."""
        if not minimum <= value <= maximum:
            self.invalid(path, value, f"must be between {minimum} and {maximum}")

    def not_negative(self, path: str, value: int) -> None:
        """Check that a number is not negative."""
        if value < 0:
            self.invalid(path, value, "must be greater than or equal to 0")


def combine(invalid: list[Cause], unsupported: list[Cause]) -> list[Cause]:
    """Return the validation errors, followed by the errors about fields that Holdfast lacks.

    `unsupported` has the errors from `FieldErrors.not_implemented`. One of them is dropped if
    `invalid` already reports that the field's value is not among those that Kubernetes allows, so
    that the field is reported once.
    """
    if invalid and unsupported:
        unknown = {cause.field for cause in invalid if cause.reason is CauseReason.NOT_SUPPORTED}
        unsupported = [cause for cause in unsupported if cause.field not in unknown]
    return [*invalid, *unsupported]
