"""Choose the port on which a service serves HTTP.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from holdfast.api.features.gateway import exposure

USUAL_PORTS = (exposure.HTTP_PORT, 8080, 8000, 3000, 5000)


def parse_port(text: str | None) -> int | None:
    """Return the port that a variable names, or None."""
    is_port = text and re.fullmatch("[0-9]{1,5}", text) and 0 < int(text) < 65536
    return int(text) if text and is_port else None


def usual_port(ports: Sequence[int]) -> int | None:
    """Return the only port, or else the most usual one for HTTP."""
    return ports[0] if len(ports) == 1 else next((n for n in USUAL_PORTS if n in ports), None)
