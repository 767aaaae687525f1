"""Expand the short syntax of ports, volumes, devices and commands into the long syntax.

Every function raises ValueError with a sentence for the user.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
import re
from typing import Any

from holdfast.api.values import times

PORTS_MAX = 1024
"""The limit on the ports of one range."""
_PORT = re.compile(r"(?:(?:(.*):)?([^:]*):)?([^:/]+)(?:/(\w*))?")
_RANGE = re.compile(r"(\d{1,5})(?:-(\d{1,5}))?", re.ASCII)
_PROPAGATIONS = ("private", "rprivate", "shared", "rshared", "slave", "rslave")
_WORD_PART = re.compile(
    r"""'[^']*' | "(?:[^"\\]|\\.)*+" | `(?:[^`\\]|\\.)*+` | \$\((?:[^()\\]|\\.)*+\)
    | \\. | [^ \t\r\n'"\\;&|<>]""",
    re.DOTALL | re.VERBOSE,
)
_WORD = re.compile(rf"[ \t\r\n]*((?:{_WORD_PART.pattern})++)", _WORD_PART.flags)
_ESCAPES = {"n": "\n", "t": "\t"}
NUMBER = r"\+?(?:[0-9]{1,20}(?:\.[0-9]*)?|\.[0-9]+)(?:[eE][-+]?[0-9]{1,2})?"
"""The pattern of a number that is not negative."""
_SIZE = re.compile(rf"({NUMBER}) ?([kmgtp]?)(?:i?b)?", re.ASCII | re.IGNORECASE)


def port_range(text: str) -> range:
    """Parse "80" or "8000-8010"."""
    match = _RANGE.fullmatch(text)
    if match is None or not int(match[1]) <= int(match[2] or match[1]) <= 65535:
        raise ValueError(f'"{text}" is not a port up to 65535, or a range such as 8000-8010')
    return range(int(match[1]), int(match[2] or match[1]) + 1)


def ports(text: str) -> list[dict[str, Any]]:
    """Expand `[[HOST_IP:]PUBLISHED:]TARGET[/PROTOCOL]` into one entry for each target port."""
    match = _PORT.fullmatch(text)
    if match is None:
        raise ValueError(f'"{text}" is not a port mapping such as 8080:80')
    host_ip, published, target, protocol = match.groups("")
    targets = port_range(target)
    if len(targets) > PORTS_MAX:
        raise ValueError(f'"{target}" has more than {PORTS_MAX} ports')
    host_ports = [published]
    if len(targets) > 1 or (published and len(port_range(published)) == 1):
        host_ports = [*map(str, port_range(published))] if published else [""] * len(targets)
    if len(host_ports) != len(targets):
        raise ValueError(f'the two ranges of "{text}" differ in length')
    common = {"protocol": protocol.lower() or "tcp", "host_ip": host_ip.strip("[]")}
    return [
        {**common, "target": number, "published": host_port}
        for number, host_port in zip(targets, host_ports, strict=True)
    ]


def address(text: str) -> str:
    """Return an IP address without its brackets."""
    try:
        ipaddress.ip_address(text.strip("[]"))
    except ValueError:
        raise ValueError(f'"{text}" is not an IP address') from None
    return text.strip("[]")


def volume(text: str) -> dict[str, Any]:
    """Expand `[SOURCE:]TARGET[:OPTIONS]`."""
    parts = text.split(":")
    if re.match(r"[A-Za-z]:(\\|/[^:]*:/)|\\\\", text):
        raise ValueError(f'"{text}" has a Windows path; use a path relative to the project')
    if len(parts) > 3 or not all(parts):
        raise ValueError(f'"{text}" is not a mount such as ./data:/data:ro')
    if len(parts) == 1:
        return {"type": "volume", "target": text} | ({"volume": {}} if text[2:] else {})
    mount_type = "bind" if parts[0][0] in "./~" else "volume"
    mount: dict[str, Any] = {"type": mount_type, "source": parts[0], "target": parts[1]}
    mount[mount_type] = {}
    for option in "".join(parts[2:]).split(","):
        if option in ("ro", "rw"):
            mount["read_only"] = option == "ro"
        elif option == "nocopy":
            mount["volume"] = {"nocopy": True}
        elif option in ("z", "Z"):
            mount.setdefault("bind", {})["selinux"] = option
        elif option in _PROPAGATIONS:
            mount.setdefault("bind", {})["propagation"] = option
    return mount


def device(text: str) -> dict[str, Any]:
    """Expand `SOURCE[:TARGET[:PERMISSIONS]]`."""
    source, _, rest = text.partition(":")
    target, _, permissions = rest.partition(":")
    return {"source": source, "target": target or source, "permissions": permissions or "rwm"}


class CutCommand(list[str]):
    """The words of a command before its first shell operator. Compose drops the rest."""


def command(text: str) -> list[str]:
    """Split a command into words. As in Compose, it ends at an unquoted shell operator.

    No shell runs it, so backticks and `$(...)` stay as they are, but keep their spaces in one word.
    """
    words, offset = [], 0
    while match := _WORD.match(text, offset):
        words.append(_WORD_PART.sub(_unquote, match[1]))
        offset = match.end()
    if text.startswith(">", offset) and words and re.fullmatch("[0-9]+", words[-1]):
        words.pop()  # It is the file descriptor of a redirection.
    if text[offset:].lstrip(" \t\r\n")[:1] not in ";&|<>":
        raise ValueError("the command has an unclosed quote, or ends in a backslash")
    # The log has both streams anyway, so nothing is lost with 2>&1.
    return words if text[offset:].strip(" \t\r\n;") in ("", ">&1") else CutCommand(words)


def shell_command(text: str) -> list[str] | None:
    """Return how a shell runs a text that has operators or several lines, or None for other texts.

    With -e, the shell ends at a line that fails, whose failure the next line would hide.
    """
    unquoted = _WORD_PART.sub(lambda part: "\n" if part[0] == "\\\n" else "x", text).strip()
    return ["/bin/sh", "-ec", text] if re.search(r"[;&|<>\n]", unquoted) else None


def _unquote(part: re.Match[str]) -> str:
    text = part[0]
    if text[0] not in '"\\':
        return text[1:-1] if text[0] == "'" else text
    text = text[1:-1] if text[0] == '"' else text
    return re.sub(r"(?s)\\(.)", lambda match: _ESCAPES.get(match[1], match[1]), text)


def duration(text: str) -> str:
    """Return a duration in Go's form. Compose also accepts days and weeks."""

    def in_hours(match: re.Match[str]) -> str:
        return f"{float(match[1]) * (24 if match[2] == 'd' else 168):f}h"

    hours = re.sub(r"(?<![0-9.])([0-9]+(?:\.[0-9]*)?|\.[0-9]+)([dw])(?![a-z])", in_hours, text)
    return times.duration_text(times.parse_duration(hours))


def size_bytes(text: str) -> int:
    """Parse a size such as "512m" or "1.5GB". All units are powers of 1024."""
    match = _SIZE.fullmatch(text)
    if match is None and text != "-1":
        raise ValueError(f'"{text}" is not a size such as 512m or 2g')
    return int(float(match[1]) * 1024 ** " kmgtp".index(match[2].lower() or " ")) if match else -1
