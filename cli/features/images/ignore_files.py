"""The patterns of a `.dockerignore` or `.containerignore` file.

Source: "Build context" in Docker's manual, and containerignore(5).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import posixpath
import re
from typing import NamedTuple

from holdfast.api.errors import ApiError, Reason

_TOKEN = re.compile(r"\*\*/?|\\.|\[(?:\\.|[^\]\\])+\]|.", re.DOTALL)
_WILDCARDS = {"**/": "(?:.*/)?", "*": "[^/]*", "?": "[^/]"}


class IgnoreRule(NamedTuple):
    """One line of an ignore file."""

    pattern: str
    is_exception: bool
    """Whether the line starts with "!", and so includes what it matches."""
    expression: re.Pattern[str]
    """Matches the paths that the pattern does, and all below them."""


class IgnoreRules:
    """The rules of one file, of which the last that matches a path decides."""

    def __init__(self, text: str) -> None:
        """Raises ApiError for an invalid pattern."""
        lines = (line.strip() for line in text.splitlines() if not line.startswith("#"))
        self._rules = [_parse(line) for line in lines if line]

    def excludes(self, path: str) -> bool:
        """Return whether a path, relative to the context, stays out of the build."""
        matching = (rule for rule in reversed(self._rules) if rule.expression.fullmatch(path))
        return next((not rule.is_exception for rule in matching), False)

    def excludes_all_below(self, directory: str) -> bool:
        """Return whether a directory is excluded, and no exception can apply to anything in it."""
        prefixes = (
            re.split(r"[*?\[\\]", rule.pattern)[0] for rule in self._rules if rule.is_exception
        )
        return self.excludes(directory) and not any(
            prefix.startswith(directory) or directory.startswith(prefix) for prefix in prefixes
        )

    def names_as_exception(self, path: str) -> bool:
        """Return whether there is a line "!PATH"."""
        return any(rule.is_exception and rule.pattern == path for rule in self._rules)


def line_for(path: str) -> str:
    """Return a line that excludes a path. The builders differ in how they escape, so none is."""
    return re.sub(r"[^\w./-]", "?", path)


def _parse(line: str) -> IgnoreRule:
    pattern = posixpath.normpath(line.removeprefix("!").strip()).lstrip("/")
    tokens = _TOKEN.findall(pattern)
    if tokens[-1:] == ["**"]:
        body = "".join(map(_translate, tokens[:-1])) + ".*"
    else:
        body = "".join(map(_translate, tokens)) + "(?:/.*)?"
    try:
        return IgnoreRule(pattern, line.startswith("!"), re.compile(body, re.DOTALL))
    except re.error:
        message = f'the ignore file has the invalid pattern "{line}"'
        raise ApiError(Reason.BAD_REQUEST, message) from None


def _translate(token: str) -> str:
    if token == "**":  # noqa: S105
        return _WILDCARDS["**/"] + _WILDCARDS["*"]
    if token.startswith("[") and len(token) > 1:
        return "[" + re.sub(r"(?<!\\)([\[&~|])", r"\\\1", token[1:])
    return _WILDCARDS.get(token) or re.escape(token[-1])
