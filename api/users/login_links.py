"""The links that sign a browser in to the dashboard, for the command line and the dashboard.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from urllib.parse import urlencode

CREATE_LOGIN = "/holdfast.api.rpc.v1.Dashboard/CreateLogin"
SESSION_S_MAX = 30 * 86400
ORIGIN_RULE = "must be an HTTPS address, such as https://cluster.example:6443"
_ADDRESS = re.compile(
    r"(https://(?:[a-z0-9.-]{1,253}|\[[0-9a-f:.]{2,45}\])(?::[0-9]{1,5})?)(?:/dashboard)?/?"
)


def parse_origin(url: str) -> str | None:
    """Return the origin of the dashboard's address, or None if it breaks `ORIGIN_RULE`."""
    match = _ADDRESS.fullmatch(url.strip().lower())
    return match[1] if match else None


def login_link(origin: str, code: str, namespace: str | None = None) -> str:
    """Return the link that redeems a login code, and opens the namespace if one is given."""
    parameters = {"code": code}
    if namespace:
        parameters["next"] = f"/?{urlencode({'ns': namespace})}"
    # A browser does not send the fragment, so the code appears in no access log.
    return f"{origin}/dashboard/#/login?{urlencode(parameters)}"
