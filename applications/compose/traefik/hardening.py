"""Translate the middlewares that limit requests or add security headers into annotations.

Every function raises ValueError. Source: Traefik's reference of its HTTP middlewares.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
import re

from holdfast.api.features.gateway.ingress import directives
from holdfast.api.values import times
from holdfast.applications.compose.traefik import proxy
from holdfast.applications.compose.traefik.proxy import Settings

_SWITCHED_HEADERS = {
    "framedeny": ("X-Frame-Options", "DENY"),
    "contenttypenosniff": ("X-Content-Type-Options", "nosniff"),
    "browserxssfilter": ("X-XSS-Protection", "1; mode=block"),
}
_VALUED_HEADERS = {
    "customframeoptionsvalue": "X-Frame-Options",
    "custombrowserxssvalue": "X-XSS-Protection",
    "contentsecuritypolicy": "Content-Security-Policy",
    "contentsecuritypolicyreportonly": "Content-Security-Policy-Report-Only",
    "referrerpolicy": "Referrer-Policy",
    "permissionspolicy": "Permissions-Policy",
}
_HSTS_FLAGS = {"stsincludesubdomains": "; includeSubDomains", "stspreload": "; preload"}
TRANSLATED = re.compile(
    r"ratelimit\.(average|period|burst)|buffering\.maxrequestbodybytes"
    rf"|headers\.({'|'.join((*_SWITCHED_HEADERS, *_VALUED_HEADERS, *_HSTS_FLAGS))}"
    r"|stsseconds|forcestsheader|customresponseheaders\..+)"
)
"""The options of a middleware that `with_middleware` honors."""
_SNIPPET = "configuration-snippet"
_RATE_MAX, _BURST_MULTIPLIER_MAX = 1_000_000, 1000


def with_middleware(earlier: Settings, middleware: Settings) -> dict[str, str]:
    """Return ingress-nginx's annotations, without their prefix, with one more middleware."""
    added = _rate_limit(proxy.below(middleware, "ratelimit"))
    if size := _number(middleware, "buffering.maxrequestbodybytes"):
        added["proxy-body-size"] = str(size)
    if added and earlier.keys() & added.keys():
        raise ValueError("two of its middlewares set the same limit")
    if lines := _header_lines(proxy.below(middleware, "headers")):
        # Responses pass the middlewares in reverse order, so an earlier one has the last word.
        added[_SNIPPET] = lines + earlier.get(_SNIPPET, "")
        try:
            directives.translate(added[_SNIPPET], is_server=False)
        except ValueError:
            raise ValueError("the gateway cannot set one of its response headers") from None
    return {**earlier, **added}


def _number(options: Settings, name: str) -> int:
    if not re.fullmatch("[0-9]{1,12}", text := options.get(name, "0")):
        raise ValueError(f"{name} of a middleware must be a whole number")
    return int(text)


def _rate_limit(options: Settings) -> dict[str, str]:
    """Return a rate of at least 1 a minute, and a burst that is a multiple of it."""
    if not (average := _number(options, "average")):
        return {}
    period = options.get("period", "1")
    period_s = (int(period) if period.isdecimal() else times.parse_duration(period) / 1e9) or 1
    name, unit_s = ("limit-rps", 1) if period_s <= 1 else ("limit-rpm", 60)
    rate = min(max(1, math.ceil(average * unit_s / period_s)), _RATE_MAX)
    multiplier = min(max(1, math.ceil(_number(options, "burst") / rate)), _BURST_MULTIPLIER_MAX)
    return {name: str(rate), "limit-burst-multiplier": str(multiplier)}


def _header_lines(options: Settings) -> str:
    headers = dict(
        header for name, header in _SWITCHED_HEADERS.items() if proxy.is_true(options.get(name, ""))
    )
    headers |= {
        header: options[name] for name, header in _VALUED_HEADERS.items() if name in options
    }
    if seconds := _number(options, "stsseconds"):
        flags = (text for name, text in _HSTS_FLAGS.items() if proxy.is_true(options.get(name, "")))
        headers["Strict-Transport-Security"] = f"max-age={seconds}{''.join(flags)}"
    headers |= proxy.below(options, "customresponseheaders")
    lines = (" ".join(f"{name}: {value}".split()) for name, value in headers.items())
    escaped = (re.sub(r'["\\]', r"\\\g<0>", line) for line in lines)
    return "".join(f'more_set_headers "{line}";\n' for line in escaped)
