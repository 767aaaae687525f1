"""The environment variables with which a child process finds the HTTP proxy.

apt reads only the lower-case names, Python prefers them, and Go prefers the upper-case ones. A
child therefore gets both forms with one value. A value may contain a password.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

_PROXIES = ("http_proxy", "https_proxy")
_EXEMPTIONS = "no_proxy"


def for_child(environment: Mapping[str, str], direct: Sequence[str] = ()) -> dict[str, str]:
    """Return the proxy variables of `environment` in both forms, or none if it names no proxy.

    `direct` has further hosts, domains and ranges that the child must reach without the proxy.
    """
    values = {
        name: environment.get(name) or environment.get(name.upper(), "")
        for name in (*_PROXIES, _EXEMPTIONS)
    }
    if not any(values[name] for name in _PROXIES):
        return {}
    if values[_EXEMPTIONS] != "*":  # Python takes "*" for all hosts only if it stands alone.
        values[_EXEMPTIONS] = ",".join(filter(None, (values[_EXEMPTIONS], *direct)))
    return {form: value for name, value in values.items() if value for form in (name, name.upper())}
