"""Keeps the HTTP proxy's password out of the errors of libraries and programs that use the proxy.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Mapping
from urllib.parse import unquote

# It also matches invalid URLs, which are the ones that errors quote.
_CREDENTIALS = re.compile(r"(?:\w+://)?([^:]*):(?!//)(.+)@")


def spellings(environment: Mapping[str, str]) -> list[str]:
    """Return each proxy's password as in its URL, decoded, and as in a header, longest first."""
    found = set()
    for name, url in environment.items():
        if name.lower() in ("http_proxy", "https_proxy") and (match := _CREDENTIALS.match(url)):
            header = base64.b64encode(unquote(f"{match[1]}:{match[2]}").encode(errors="replace"))
            found |= {match[2], unquote(match[2]), header.decode()}
    return sorted(found, key=len, reverse=True)
