"""Translate a router's rule into the hosts and paths that it matches.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections import deque
from typing import NamedTuple

from holdfast.api.values import names

MATCHES_MAX = 256
NESTING_MAX = 16
_STRING = r"""`[^`]*`|"[^"\\]*\""""
_TOKEN = re.compile(rf"\w+\s*\((?:{_STRING}|[\s,])*\)|\w+|&&|\|\||\S")
_PATH = re.compile(r"(?!.*(//|/\.\.?(/|$)))/[\w/.~@:=,-]{0,255}", re.ASCII)
_ANY_HOST = re.compile(r"\^?\.[*+]\$?|\{\w+:\.[*+]\}")


class RuleMatch(NamedTuple):
    """The requests for one host and path."""

    host: str = ""
    """Empty for all hosts."""
    path: str = "/"
    is_exact: bool = False
    """If false, `path` is a prefix of characters."""

    def covers(self, other: RuleMatch) -> bool:
        """Return whether this path matches all that the other's does."""
        if self.is_exact:
            return other.is_exact and other.path == self.path
        return other.path.startswith(self.path)


def parse(rule: str) -> list[RuleMatch]:
    """Return the alternatives of a rule. Raises ValueError."""
    tokens = deque([*_TOKEN.findall(rule), ""])
    matches = _any_of(tokens, 0)
    if tokens[0]:
        raise ValueError(f'its rule has an unexpected "{tokens[0]}"')
    return matches


def literal_path(text: str) -> str:
    """Return a path unchanged. Raises ValueError if it has a pattern or an unusual character."""
    if not _PATH.fullmatch(text):
        raise ValueError(f'"{text}" is not a plain path')
    return text


def _any_of(tokens: deque[str], depth: int) -> list[RuleMatch]:
    matches = _all_of(tokens, depth)
    while tokens[0] == "||":
        tokens.popleft()
        matches = _limited(matches + _all_of(tokens, depth))
    return matches


def _all_of(tokens: deque[str], depth: int) -> list[RuleMatch]:
    matches = _operand(tokens, depth)
    while tokens[0] == "&&":
        tokens.popleft()
        pairs = [(left, right) for right in _operand(tokens, depth) for left in matches]
        matches = _limited([both for pair in pairs if (both := _intersection(*pair))])
    return matches


def _operand(tokens: deque[str], depth: int) -> list[RuleMatch]:
    word = tokens.popleft()
    if word == "(" and depth < NESTING_MAX:
        matches = _any_of(tokens, depth + 1)
        if tokens.popleft() != ")":
            raise ValueError("its rule lacks a closing parenthesis")
        return matches
    values = [text[1:-1] for text in re.findall(_STRING, word)]
    match word.partition("(")[0].strip().lower() if values else "":
        case "host" | "hostheader":
            return _limited([RuleMatch(_host(value)) for value in values])
        case "hostregexp" if any(map(_ANY_HOST.fullmatch, values)):
            return [RuleMatch()]
        case "path" | "pathprefix" as name:
            return _limited([RuleMatch("", literal_path(path), name == "path") for path in values])
    raise ValueError(f'its rule has "{word}" where only Host, Path or PathPrefix works')


def _host(text: str) -> str:
    host = text.lower().removesuffix(".")
    if names.subdomain(host) or host.replace(".", "").isdigit():
        raise ValueError(f'"{text}" is not a host name')
    return host


def _intersection(left: RuleMatch, right: RuleMatch) -> RuleMatch | None:
    if left.host and right.host and left.host != right.host:
        return None
    narrower = right if left.covers(right) else left if right.covers(left) else None
    return narrower._replace(host=left.host or right.host) if narrower else None


def _limited(matches: list[RuleMatch]) -> list[RuleMatch]:
    if len(matches) > MATCHES_MAX:
        raise ValueError(f"its rule has more than {MATCHES_MAX} alternatives")
    return matches
