"""Translates the paths of an Ingress into matches of the routing table.

The table tries regular expressions before all prefixes, but ingress-nginx tries the longest path
first. So, as there, one regular expression turns all prefixes of its host into case-insensitive
regular expressions. Otherwise "/(.*)" would bypass the authentication on "/admin".

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from enum import IntEnum
from urllib.parse import unquote_to_bytes

from holdfast.api.features.gateway.ingress import values
from holdfast.api.features.gateway.ingress.claims import ClaimType, IngressPath
from holdfast.api.rpc.v1.gateways_pb2 import RouteMatch, ValueMatch

ACME_PREFIX = "/.well-known/acme-challenge"
_ACME_TOKEN_PATH = re.compile(re.escape(ACME_PREFIX) + r"/[A-Za-z0-9_-]{1,255}")
_METACHARACTER = re.compile(r"[\\^$*+?()\[\]{}|]")
_ESCAPED_BYTE = re.compile(rb"[^A-Za-z0-9/_-]")
_LITERAL_PREFIX = re.compile(r"([^\\.^$*+?()\[\]{}|](?![*?{]))*")


class MatchRank(IntEnum):
    """Orders the matches that the table considers equally specific."""

    APP_ROOT = 0
    """Also the rank of a server snippet's responses."""
    PATH = 1
    DEFAULT_BACKEND = 2
    WWW_REDIRECT = 3
    NOT_FOUND = 4


def precedence(rank: MatchRank, created: int, length: int = 0, position: int = 0) -> str:
    """Return a precedence by rank, then by the longer path, the older Ingress and the position."""
    return f"{rank}-{9999 - min(length, 9999):04}-{created:019}-{position:06}"


def path_precedence(path: IngressPath, created: int, position: int) -> str:
    """Return the precedence of a path.

    As in ingress-nginx, a plain prefix counts with a final "/" and wins ties, so "/api" comes
    before "/(.*)".
    """
    text = path.claim(ClaimType.PATH).path
    length = len(text) + (0 if _METACHARACTER.search(text) else 2)
    return precedence(MatchRank.PATH, created, length, position)


def match_all(rank: MatchRank, created: int) -> RouteMatch:
    """Return a match for every request."""
    return RouteMatch(path=ValueMatch(), precedence=precedence(rank, created))


def is_acme_challenge(path: IngressPath) -> bool:
    """Return whether a path is that of one HTTP-01 challenge, as cert-manager writes it."""
    return _ACME_TOKEN_PATH.fullmatch(path.path) is not None


def literal_match(path: IngressPath, *, host_has_regex: bool) -> ValueMatch:
    """Return the match for a path that is not a regular expression.

    The type ImplementationSpecific is a prefix of characters. Raises AnnotationValueError.
    """
    if len(path.path) > values.TEXT_CHARACTERS_MAX or not path.path.isprintable():
        message = f"must have at most {values.TEXT_CHARACTERS_MAX} printable characters"
        raise values.AnnotationValueError(message)
    if path.type == "Exact":
        return ValueMatch(type=ValueMatch.EXACT, value=path.path)
    if not path.path.strip("/"):
        return ValueMatch()
    by_segment = path.type == "Prefix"
    prefix = path.path.rstrip("/") if by_segment else path.path
    if host_has_regex:
        decoded = unquote_to_bytes(prefix)  # regular expressions see the decoded path
        pattern = _ESCAPED_BYTE.sub(lambda byte: b"\\x%02x" % ord(byte[0]), decoded).decode()
        return _regex(pattern + ("(?:/|$)" if by_segment else ""))
    match_type = ValueMatch.PREFIX if by_segment else ValueMatch.CHARACTER_PREFIX
    return ValueMatch(type=match_type, value=prefix)


def regex_match(path: IngressPath) -> ValueMatch:
    """Return the match for a path that is a regular expression. Raises AnnotationValueError."""
    pattern = values.regular_expression(path.path)
    anchored = values.regular_expression(f"(?:{pattern})$")  # the gateway puts it in a group too
    return _regex(anchored if path.type == "Exact" else pattern)


def snippet_match(path: ValueMatch, *, host_has_regex: bool) -> ValueMatch:
    """Return the match for a server snippet's path, which the host's other paths cannot evade."""
    if not host_has_regex or path.type == ValueMatch.EXACT:
        return path
    is_regex = path.type == ValueMatch.REGULAR_EXPRESSION
    return _regex(path.value if is_regex else re.escape(path.value))


def covering_match(path: IngressPath) -> ValueMatch:
    """Return a match for the literal start of an invalid path."""
    literal = _LITERAL_PREFIX.match(path.path[: values.TEXT_CHARACTERS_MAX])
    assert literal is not None
    return _regex(re.split(r"[^!-~]", literal[0])[0] or "/")


def _regex(pattern: str) -> ValueMatch:
    return ValueMatch(type=ValueMatch.REGULAR_EXPRESSION, value=pattern, ignore_case=True)


def is_cookie_path(path: str) -> bool:
    """Return whether a path can be the Path attribute of a cookie as it is."""
    return re.fullmatch(r"/[A-Za-z0-9/._~%-]*", path) is not None
