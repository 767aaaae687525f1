"""Parsers for the values of Ingress annotations.

Each takes the text, and raises AnnotationValueError if it is invalid. What they return is safe to
put in the routing table: it has a bounded size and no control characters.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable
from typing import NamedTuple

from holdfast.api.rpc.v1.gateways_pb2 import PathChange, RequestRedirect
from holdfast.api.values import names
from holdfast.system.structures.sized_caches import sized_cache

TEXT_CHARACTERS_MAX = 2048
LIST_ITEMS_MAX = 1000
PATTERNS_CACHED_MAX = 1024
PATTERN_MEMORY_BYTES_MAX = 1 << 20

_BOOLEANS = {"true": True, "t": True, "1": True, "false": False, "f": False, "0": False}
_SIZE_UNITS = {"": 1, "k": 1 << 10, "m": 1 << 20, "g": 1 << 30}
_URL = re.compile(
    r"(?P<scheme>https?|\$scheme)://(?P<host>\$host|[A-Za-z0-9.-]+)(?::(?P<port>[0-9]{1,5}))?"
    r"(?P<rest>[/?$][!-~]*)?"
)
_VARIABLE = re.compile(r"\$\w*")
_VARIABLE_ALIASES = {
    "$http_host": "$host",
    "$best_http_host": "$host",
    "$server_name": "$host",
    "$pass_access_scheme": "$scheme",
}
_SIGN_IN_VARIABLES = ("$host", "$scheme", "$request_uri", "$escaped_request_uri")


class AnnotationValueError(ValueError):
    """A value is invalid. The message completes a sentence that begins with the annotation."""


class AuthUrl(NamedTuple):
    """The server that `auth-url` names."""

    namespace: str
    service: str
    """The Service's name, or "" for the backend that serves `path` on the request's host."""
    port: int
    tls: bool
    host: str
    """The Host header for a Service."""
    path: str
    """The path with its query."""


def text(value: str) -> str:
    """Parse text for a header."""
    if not (0 < len(value) <= TEXT_CHARACTERS_MAX and value.isascii() and value.isprintable()):
        raise AnnotationValueError(f"must be 1 to {TEXT_CHARACTERS_MAX} printable ASCII characters")
    return value


def matching(pattern: str, description: str) -> Callable[[str], str]:
    """Return a parser for the texts that match a regular expression."""
    compiled = re.compile(pattern)

    def parse(value: str) -> str:
        if not compiled.fullmatch(text(value)):
            raise AnnotationValueError(f"must be {description}")
        return value

    return parse


token = matching(r"[A-Za-z0-9!#$%&'*+.^_`|~-]+", "a name without spaces or separators")
path = matching(r"/[^ ?#$;]*", "an absolute path without a query or variables")
host_header = matching(r"[A-Za-z0-9._-]+(:[0-9]{1,5})?", "a host name without variables")
fixed_url = matching(r"https?://[^ $]+", "an http or https URL without variables")
realm = matching(r'[^"\\]+', "text without quotes or backslashes")
origin = matching(
    r"\*|null|[a-z][a-z0-9+.-]*://(\*\.)?[A-Za-z0-9.-]+(:[0-9]{1,5})?",
    'an origin such as "https://shop.example", or "*"',
)
_template = matching(
    r"(?=[/$])([^ ?#$]|\$[1-9])+", "a path without a query, and without variables but $1 to $9"
)
_redirect_template = matching(
    r"(?=[/?$])([^ $]|\$[1-9])+",
    "a URL whose path is $request_uri or has no variables but $1 to $9",
)


def boolean(value: str) -> bool:
    """Parse true or false, in the spellings that Go accepts."""
    if value.lower() not in _BOOLEANS:
        raise AnnotationValueError('must be "true" or "false"')
    return _BOOLEANS[value.lower()]


def integer(low: int, high: int, unit: str = "") -> Callable[[str], int]:
    """Return a parser for the integers from `low` to `high`, which `unit` may follow."""

    def parse(value: str) -> int:
        digits = value.removesuffix(unit)
        if not re.fullmatch(r"[0-9]{1,18}", digits) or not low <= int(digits) <= high:
            raise AnnotationValueError(f"must be a whole number from {low} to {high}")
        return int(digits)

    return parse


def one_of(*choices: str) -> Callable[[str], str]:
    """Return a parser for one of some words, in any case."""

    def parse(value: str) -> str:
        for choice in choices:
            if choice.lower() == value.lower():
                return choice
        raise AnnotationValueError(f"must be {' or '.join(choices)}")

    return parse


def list_of(parse_item: Callable[[str], str]) -> Callable[[str], list[str]]:
    """Return a parser for a comma-separated list that is not empty."""

    def parse(value: str) -> list[str]:
        items = [item.strip() for item in value.split(",") if item.strip()]
        if not 0 < len(items) <= LIST_ITEMS_MAX:
            raise AnnotationValueError(f"must have 1 to {LIST_ITEMS_MAX} comma-separated items")
        parsed = []
        for number, item in enumerate(items, 1):
            try:
                parsed.append(parse_item(item))
            except AnnotationValueError as error:
                raise AnnotationValueError(f"has an invalid item {number}, which {error}") from None
        return parsed

    return parse


def size_bytes(value: str) -> int:
    """Parse a size as nginx writes it."""
    match = re.fullmatch(r"([0-9]{1,18})([kmg]?)", value.lower())
    if match is None or (size := int(match[1]) * _SIZE_UNITS[match[2]]) >= 1 << 53:
        raise AnnotationValueError('must be a size such as "512k", "8m" or "1g"')
    return size


def source_range(value: str) -> str:
    """Parse an IP address or a CIDR range, and return it as a range."""
    try:
        return str(ipaddress.ip_network(value.replace("%", "?"), strict=False))  # no IPv6 zones
    except ValueError:
        raise AnnotationValueError("must be an IP address or a CIDR range") from None


def namespace(value: str) -> str:
    """Parse the name of a namespace."""
    if names.label(value):
        raise AnnotationValueError("must be the name of a namespace")
    return value


def service(value: str) -> str:
    """Parse the name of a Service."""
    if names.service(value):
        raise AnnotationValueError("must be the name of a Service")
    return value


@sized_cache(PATTERNS_CACHED_MAX)
def regular_expression(value: str) -> str:
    """Parse a regular expression in RE2's syntax."""
    import re2  # takes 2 MB

    options = re2.Options()
    options.log_errors = False
    options.max_mem = PATTERN_MEMORY_BYTES_MAX
    try:
        re2.compile(text(value), options)
    except re2.error:
        message = "must be a regular expression in RE2's syntax, which has no lookaround"
        raise AnnotationValueError(message) from None
    return value


def rewrite_target(value: str) -> PathChange:
    """Parse a path that may refer to the groups of a regular expression."""
    return PathChange(template=value) if "$" in _template(value) else PathChange(full_path=value)


def redirect(value: str) -> RequestRedirect:
    """Parse a fixed URL, or a scheme and a host that `$request_uri` follows."""
    url = _url(value)
    if "$" not in value:
        return RequestRedirect(location=value)
    if url["rest"] != "$request_uri":
        raise AnnotationValueError("may have variables only as in https://HOST$request_uri")
    return RequestRedirect(
        scheme="" if url["scheme"] == "$scheme" else url["scheme"],
        hostname="" if url["host"] == "$host" else url["host"].lower(),
        port=int(url["port"] or 0),
    )


def is_url(value: str) -> bool:
    """Return whether nginx takes the target of a rewrite for a URL to redirect to."""
    return value.startswith(("http://", "https://", "$scheme"))


def redirect_target(value: str, status: int, *, keeps_query: bool = True) -> RequestRedirect:
    """Parse the URL or path of nginx's `rewrite`, or with `keeps_query=False` of its `return`.

    It may have $1 to $9 in its path. A final "?" drops the request's query.
    """
    keeps_query, value = keeps_query and not value.endswith("?"), value.removesuffix("?")
    result, rest = RequestRedirect(status=status), value
    if is_url(value):
        url = _url(value)
        result.scheme = "" if url["scheme"] == "$scheme" else url["scheme"]
        result.hostname = "" if url["host"] == "$host" else url["host"].lower()
        result.port, rest = int(url["port"] or 0), url["rest"] or "/"
    if rest in ("$request_uri", "$uri$is_args$args"):
        return result
    result.drops_query = not keeps_query
    if "$" not in rest:
        result.path.full_path = _redirect_template(rest)
    elif rest != "$uri":
        result.path.template = _redirect_template(rest)
    return result


def auth_url(value: str) -> AuthUrl:
    """Parse the URL of a Service of the cluster, or of a path on `$host`."""
    url = _url(value)
    host, rest, tls = url["host"].lower(), url["rest"] or "/", url["scheme"] == "https"
    if "$" in rest or "#" in rest or not rest.startswith("/"):
        raise AnnotationValueError("must have a path without variables")
    if host == "$host" and not url["port"]:
        return AuthUrl("", "", 0, tls, "", rest)
    service = re.fullmatch(r"([a-z0-9-]{1,63})\.([a-z0-9-]{1,63})\.svc(\..*)?", host)
    if service is None or url["scheme"] == "$scheme":
        raise AnnotationValueError(
            f'names "{host}", but must be http://SERVICE.NAMESPACE.svc/PATH or https://$host/PATH'
        )
    port = int(url["port"] or (443 if tls else 80))
    return AuthUrl(service[2], service[1], port, tls, host, rest)


def sign_in_url(value: str) -> str:
    """Parse the URL of a sign-in page, and add the parameter `rd` unless it has one."""
    url = _url(value).string
    if any(variable not in _SIGN_IN_VARIABLES for variable in _VARIABLE.findall(url)):
        raise AnnotationValueError(f"may have only the variables {', '.join(_SIGN_IN_VARIABLES)}")
    if re.search(r"[?&]rd=[^&]", url):
        return url
    return f"{url}{'&' if '?' in url else '?'}rd=$scheme://$host$escaped_request_uri"


def _url(value: str) -> re.Match[str]:
    canonical = _VARIABLE.sub(lambda name: _VARIABLE_ALIASES.get(name[0], name[0]), text(value))
    url = _URL.fullmatch(canonical)
    if url is None or (url["port"] and names.port(int(url["port"]))):
        raise AnnotationValueError("must be an http or https URL")
    return url
