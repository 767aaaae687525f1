"""Translate a router's middlewares into what an Ingress can do to a request.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import NamedTuple

from holdfast.cli.features.compose.traefik import proxy, rules
from holdfast.cli.features.compose.traefik.proxy import Settings

MIDDLEWARES_MAX = 64
"""The limit on a router's middlewares with chains expanded, which also ends a cycle."""
_DISPENSABLE = (
    "buffering",
    "circuitbreaker",
    "compress",
    "contenttype",
    "errors",
    "headers",
    "inflightreq",
    "ratelimit",
    "retry",
)
"""The types without which the same clients still reach the same pages."""


class RequestHandling(NamedTuple):
    """The combined effect of a router's middlewares."""

    redirects_to_https: bool = False
    stripped_prefixes: tuple[str, ...] = ()
    added_prefix: str = ""
    users: tuple[str, ...] = ()
    """The lines of an htpasswd file, if clients must log in."""
    source_ranges: tuple[str, ...] = ()

    @property
    def protection(self) -> tuple[str, ...]:
        """Return all that restricts who may send requests."""
        return self.users + self.source_ranges


def translate(
    references: Sequence[str], defined: Mapping[str, Settings], warn: Callable[[str], None]
) -> RequestHandling:
    """Return the effect of the middlewares with these names. Raises ValueError."""
    handling = RequestHandling()
    for name, options in dict(_expand(references, defined)).items():
        for option, value in options.items():
            kind = option.partition(".")[0]
            # A backend may trust a request header that Traefik overwrites or removes.
            sets_header = "customrequestheaders" in option and "x-forwarded-" not in option
            if kind in _DISPENSABLE and not sets_header:
                warn(f'the {kind} middleware "{name}" is ignored')
            elif changed := _apply(handling, option, tuple(proxy.items(value))):
                handling = changed
            else:
                raise ValueError(f'{option} of the middleware "{name}" cannot be translated')
    return handling


def _expand(
    references: Sequence[str], defined: Mapping[str, Settings]
) -> Iterator[tuple[str, Settings]]:
    pending = list(references)
    for _ in range(MIDDLEWARES_MAX + 1):
        if not pending:
            return
        name = proxy.local_name(pending.pop(0))
        if name not in defined:
            raise ValueError(f'no label of this project defines the middleware "{name}"')
        options = defined[name]
        if "chain.middlewares" in options:
            pending[:0] = proxy.items(options["chain.middlewares"])
        elif proxy.below(options, "basicauth") and "basicauth.users" not in options:
            raise ValueError(f'the middleware "{name}" needs its users in basicauth.users')
        else:
            yield name, options
    raise ValueError(f"it has more than {MIDDLEWARES_MAX} middlewares")


def _apply(
    handling: RequestHandling, option: str, values: tuple[str, ...]
) -> RequestHandling | None:
    """Return the handling with one more option, or None if an Ingress cannot express that."""
    rewrites = handling.stripped_prefixes or handling.added_prefix
    match option if values else "":
        case "redirectscheme.scheme" if values == ("https",):
            return handling._replace(redirects_to_https=True)
        case "stripprefix.prefixes" if not rewrites and len(values) <= MIDDLEWARES_MAX:
            return handling._replace(stripped_prefixes=tuple(map(rules.literal_path, values)))
        case "addprefix.prefix":
            prefix = rules.literal_path(values[0]).rstrip("/")
            return handling._replace(added_prefix=prefix + handling.added_prefix)
        case "basicauth.users" if not handling.users:
            return handling._replace(users=values)
        case "ipallowlist.sourcerange" | "ipwhitelist.sourcerange" if not handling.source_ranges:
            ranges = (ipaddress.ip_network(value, strict=False) for value in values)
            return handling._replace(source_ranges=tuple(map(str, ranges)))
        case (
            "redirectscheme.permanent"
            | "redirectscheme.port"
            | "stripprefix.forceslash"
            | "basicauth.realm"
            | "basicauth.removeheader"
        ):
            return handling
    return None
