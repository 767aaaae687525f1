"""Translates the common directives of an nginx snippet: headers, redirects and denied paths.

A snippet is translated completely or not at all, because one directive can change what the next
one means. No text of a snippet reaches HAProxy's configuration. A snippet that cannot be translated
is ignored, unless that would publish what it protects.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import NamedTuple

from holdfast.api.features.gateway.ingress import values
from holdfast.api.features.gateway.ingress.values import AnnotationValueError
from holdfast.api.rpc.v1.gateways_pb2 import HeaderChanges, PathResponse, ValueMatch

RESPONSES_MAX = 50
"""The most redirects and denied paths in one snippet."""

_REDIRECTS = ("301", "302", "303", "307", "308")
_REWRITE_FLAGS = {"permanent": 301, "redirect": 302}
_FORBIDDEN, _NOT_FOUND = 403, 404
_EVERYONE = ("0.0.0.0/0", "::/0")
_RESERVED_HEADER = re.compile(
    r"connection|content-length|host|te|transfer-encoding|upgrade|x-holdfast-.*|.*[*$].*"
)
_ALREADY_SET = {
    "connection": ("", "upgrade", "$connection_upgrade"),
    "host": ("$host", "$http_host"),
    "upgrade": ("$http_upgrade",),
    "x-forwarded-for": ("$remote_addr", "$proxy_add_x_forwarded_for"),
    "x-forwarded-host": ("$host", "$http_host"),
    "x-forwarded-proto": ("$scheme",),
    "x-real-ip": ("$remote_addr",),
}
"""The values of request headers that ask for what the gateway does anyway."""
_ONLY_A_PATH = re.compile(r"(?!.*/\\?/)\^?\(?/([\w/|()-]|\\[./]|/\?)*(\.\*|\(\.\*\))?\$?")
"""Matches the expressions for `$request_uri` that are about neither the query nor "//"."""

ANNOTATIONS = ("auth-snippet", "configuration-snippet", "server-snippet")
CHARACTERS_MAX = 16 << 10
"""The longest snippet that is searched."""

_TOKEN = re.compile(
    r"""\#[^\n]* | "(?:[^"\\]|\\.)*"? | '(?:[^'\\]|\\.)*'? | [;{}] | [^\s;{}]+""",
    re.VERBOSE | re.DOTALL,
)
_ACCESS_DIRECTIVE = re.compile(
    r"allow|deny|satisfy|internal|auth_\w{1,64}|access_by_lua\w{0,64}|return [45][0-9]{2}"
)
_ESCAPE = re.compile(r"""\\(["'\\])""")


class NginxDirective(NamedTuple):
    """A statement of nginx's configuration."""

    name: str
    arguments: list[str]
    block: list[NginxDirective] | None


def parse(snippet: str) -> list[NginxDirective]:
    """Return the directives of a snippet. Raises AnnotationValueError."""
    if len(snippet) > CHARACTERS_MAX:
        raise AnnotationValueError(f"has more than {CHARACTERS_MAX} characters")
    invalid = AnnotationValueError("has a missing or misplaced semicolon or brace")
    blocks: list[list[NginxDirective]] = [[]]
    words: list[str] = []
    for word in _TOKEN.findall(snippet):
        if word in (";", "{") and words:
            directive = NginxDirective(words[0], words[1:], [] if word == "{" else None)
            blocks[-1].append(directive)
            if directive.block is not None:
                blocks.append(directive.block)
            words.clear()
        elif word == "}" and not words and len(blocks) > 1:
            blocks.pop()
        elif word in (";", "{", "}"):
            raise invalid
        elif not word.startswith("#"):
            words.append(_ESCAPE.sub(r"\1", word[1:-1] if word[0] in "\"'" else word))
    if words or len(blocks) > 1:
        raise invalid
    return blocks[0]


def access_directive(snippet: str) -> str:
    """Return the first directive that restricts access, or "" if there is none."""
    words: list[str] = []
    for word in _TOKEN.findall(snippet):
        if word in (";", "{", "}"):
            words.clear()
        elif not word.startswith("#") and len(words) < 2:
            words.append(word.strip("\"'"))
            if _ACCESS_DIRECTIVE.fullmatch(directive := " ".join(words)):
                return directive
    return ""


@dataclass(slots=True)
class SnippetResponse:
    """The gateway's own response to some requests."""

    response: PathResponse
    """Its path is a regular expression, except in a `location` of a server snippet."""
    host: str = ""
    """The only host to which it applies, or ""."""


@dataclass(slots=True)
class SnippetEffects:
    """What a snippet asks for."""

    request_headers: HeaderChanges = field(default_factory=HeaderChanges)
    response_headers: HeaderChanges = field(default_factory=HeaderChanges)
    forwards_authorization: bool = False
    allowed_sources: list[str] = field(default_factory=list)
    denied_sources: list[str] = field(default_factory=list)
    responses: list[SnippetResponse] = field(default_factory=list)
    """In the order in which they are tried."""


def translate(snippet: str, *, is_server: bool) -> SnippetEffects:
    """Translate a server or configuration snippet. Raises AnnotationValueError."""
    effects, directives = SnippetEffects(), parse(snippet)
    _add_sources([item for item in directives if item.name in ("allow", "deny")], effects)
    # nginx runs a server's rewrites before it selects a location, but it selects a nested location
    # instead of running the rewrites around it.
    for directive in sorted(directives, key=lambda item: (item.name == "location") == is_server):
        try:
            if directive.name == "location":
                effects.responses.append(SnippetResponse(_location(directive, is_server=is_server)))
            elif directive.name == "if":
                effects.responses.append(_conditional(directive))
            elif directive.name in ("return", "rewrite"):
                effects.responses.append(SnippetResponse(_response([directive], None)))
            elif directive.name not in ("allow", "deny"):
                _change_headers(directive, effects)
        except AnnotationValueError:
            raise _unsupported(directive) from None
    if len(effects.responses) > RESPONSES_MAX:
        raise AnnotationValueError(f"has more than {RESPONSES_MAX} redirects and denied paths")
    return effects


def _unsupported(directive: NginxDirective) -> AnnotationValueError:
    return AnnotationValueError(f"has an unsupported {directive.name[:64]!a} directive")


def _add_sources(directives: list[NginxDirective], effects: SnippetEffects) -> None:
    """Accept denied ranges, then allowed ones, and then the "deny all" that gives those effect."""
    for directive in directives:
        is_last = directive is directives[-1]
        match directive:
            case ("deny", ["all"], None) if is_last:
                effects.denied_sources += () if effects.allowed_sources else _EVERYONE
            case ("allow", ["all"], None) if is_last and not effects.allowed_sources:
                pass
            case ("deny", [source], None) if not effects.allowed_sources:
                effects.denied_sources.append(_source(directive, source))
            case ("allow", [source], None) if not is_last:
                effects.allowed_sources.append(_source(directive, source))
            case _:
                raise _unsupported(directive)


def _source(directive: NginxDirective, text: str) -> str:
    try:
        return values.source_range(text)
    except AnnotationValueError:
        raise _unsupported(directive) from None


def _change_headers(directive: NginxDirective, effects: SnippetEffects) -> None:
    is_request = "_input_" in directive.name or directive.name == "proxy_set_header"
    changes = effects.request_headers if is_request else effects.response_headers
    match directive:
        case ("more_set_headers" | "more_set_input_headers", lines, None):
            for name, _, value in (line.partition(":") for line in lines):
                _set_header(changes, name.strip(), value.strip())
        case ("more_clear_headers" | "more_clear_input_headers" | "proxy_hide_header", names, None):
            for name in names:
                _set_header(changes, name.rstrip(": "), "")
        case ("add_header", [name, value] | [name, value, "always"], None):
            changes.add.add(name=_header_name(name), value=_header_value(value))
        case ("proxy_set_header", [name, "$http_authorization"], None) if (
            name.lower() == "authorization"
        ):
            effects.forwards_authorization = True
        case ("proxy_set_header", [name, value], None):
            if value.lower() not in _ALREADY_SET.get(name.lower(), ()):
                _set_header(changes, name, value)
        case _ if directive != ("proxy_http_version", ["1.1"], None):
            raise _unsupported(directive)


def _set_header(changes: HeaderChanges, name: str, value: str) -> None:
    if value:
        changes.set.add(name=_header_name(name), value=_header_value(value))
    else:
        changes.remove.append(_header_name(name))


def _header_name(name: str) -> str:
    if name.startswith("-") or _RESERVED_HEADER.fullmatch(name.lower()):
        raise AnnotationValueError("must be a header that routes may change")
    return values.token(name).lower()


_header_value = values.matching(r"[^$]+", "text without variables")


def replace_removed(changes: HeaderChanges) -> None:
    """Make a header that is both removed and given a value have that value, as it has in nginx.

    The gateway applies removals last.
    """
    for name in [*changes.remove]:
        if added := next((header for header in changes.add if header.name == name), None):
            changes.set.append(added)
            changes.add.remove(added)
        if any(header.name == name for header in changes.set):
            changes.remove.remove(name)


def _location(directive: NginxDirective, *, is_server: bool) -> PathResponse:
    match directive.arguments:
        case [("~" | "~*") as operator, pattern]:
            path = _search(pattern, ignore_case=operator == "~*")
        case ["=", text] if is_server:
            path = ValueMatch(type=ValueMatch.EXACT, value=values.path(text))
        case [text] | ["^~", text] if is_server:
            path = ValueMatch(type=ValueMatch.CHARACTER_PREFIX, value=values.path(text))
        case ["=", text]:
            path = _search(f"^{re.escape(values.path(text))}$")
        case [text] | ["^~", text]:
            path = _search(f"^{re.escape(values.path(text))}")
        case _:
            raise _unsupported(directive)
    return _response(directive.block or [], path)


def _conditional(directive: NginxDirective) -> SnippetResponse:
    words = " ".join(directive.arguments).removeprefix("(").removesuffix(")").split()
    block = directive.block or []
    match words:
        case ["$host" | "$http_host", "=", host] if ":" not in host:
            return SnippetResponse(_response(block, None), values.host_header(host).lower())
        case ["$uri", ("~" | "~*") as operator, pattern]:
            return SnippetResponse(_response(block, _search(pattern, ignore_case=operator == "~*")))
        case ["$request_uri", ("~" | "~*") as operator, pattern] if _ONLY_A_PATH.fullmatch(pattern):
            # The gateway matches the decoded path, in which "%0A" is a line break.
            path = _search(pattern.replace(".*", r"[\s\S]*"), ignore_case=operator == "~*")
            response = _response(block, path)
            target = response.redirect.path
            may_loop = pattern.endswith("$") and "?" in target.full_path  # as from "/" to "/?a"
            if not (target.HasField("template") or may_loop):
                return SnippetResponse(response)
    raise _unsupported(directive)


def _response(block: list[NginxDirective], path: ValueMatch | None) -> PathResponse:
    """Return the response of a block to the requests for `path`, or to all requests."""
    response = PathResponse(path=path or _search("^"))
    acting = [item for item in block if item.name not in ("access_log", "log_not_found")]
    if len(acting) == 2 and any(item.name == "return" for item in acting):
        acting = [item for item in acting if item != ("deny", ["all"], None)]  # `return` is earlier
    match acting:
        case [("deny", ["all"], None)]:
            response.status = _FORBIDDEN
        case [("internal", [], None)]:
            response.status = _NOT_FOUND
        case [("return", [status, target], None)] if status in _REDIRECTS:
            if re.search(r"\$[1-9]", target) and not (path and "(" in path.value):
                raise AnnotationValueError("must not refer to the groups of another expression")
            response.redirect.CopyFrom(
                values.redirect_target(target, int(status), keeps_query=False)
            )
        case [("return", [status] | [status, _], None)]:
            # 444 is nginx's way to close the connection.
            response.status = _FORBIDDEN if status == "444" else values.integer(400, 599)(status)
        case [("rewrite", [pattern, target, flag], None)] if flag in _REWRITE_FLAGS and (
            path is None or pattern == "^"
        ):
            response.path.CopyFrom(path or _search(pattern))
            response.redirect.CopyFrom(values.redirect_target(target, _REWRITE_FLAGS[flag]))
        case _:
            raise AnnotationValueError("must only redirect or deny")
    return response


def _search(pattern: str, *, ignore_case: bool = False) -> ValueMatch:
    """Return the match for an expression that, as in nginx, may match anywhere in the path."""
    values.regular_expression(pattern)
    if not pattern.startswith("^") or "|" in pattern:
        pattern = rf"[\s\S]*?(?:{pattern})"
    values.regular_expression(f"(?:{pattern})")  # the gateway puts it in a group
    return ValueMatch(type=ValueMatch.REGULAR_EXPRESSION, value=pattern, ignore_case=ignore_case)
