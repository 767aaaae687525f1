"""The settings of an installed machine, with their defaults and their valid values.

Each is named after the Ansible variable that documents it, without the prefix. A value ends up in
a systemd unit, so every text is one word in which systemd interprets nothing.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import NamedTuple

from holdfast.api.values import names
from holdfast.api.values.network_defaults import POD_CIDR, SERVICE_CIDR
from holdfast.system.network import ip_families

_Parser = Callable[[object], object]
_TRUE, _FALSE = ("true", "yes", "on", "1"), ("false", "no", "off", "0")


class SettingSpec(NamedTuple):
    """One setting."""

    default: object
    parse: _Parser
    """Returns a value in its normal form. Raises ValueError with what the value must be."""
    is_fixed: bool = False
    """Whether it cannot change once the machine belongs to a cluster."""


def _text(is_valid: Callable[[str], object], expected: str) -> _Parser:
    def parse(value: object) -> str:
        text = "" if value is None else str(value)
        if isinstance(value, list | dict) or not is_valid(text):
            raise ValueError(expected)
        return text

    return parse


def _matching(pattern: str, expected: str) -> _Parser:
    return _text(lambda text: re.fullmatch(pattern, text, re.ASCII), expected)


def _one_of(*choices: str) -> _Parser:
    return _text(choices.__contains__, f"one of {', '.join(choices)}")


def _number(low: int, high: int) -> _Parser:
    def parse(value: object) -> int:
        if not (re.fullmatch(r"[0-9]{1,10}", str(value)) and low <= int(str(value)) <= high):
            raise ValueError(f"a number from {low} to {high}")
        return int(str(value))

    return parse


def _boolean(value: object) -> bool:
    if str(value).lower() not in (*_TRUE, *_FALSE):
        raise ValueError("true or false")
    return str(value).lower() in _TRUE


def _optional(parse: _Parser, unset: object = "") -> _Parser:
    return lambda value: unset if value in (None, "") else parse(value)


def _items(value: object) -> list[object]:
    """Return a list's items. The command line separates them with commas."""
    return value if isinstance(value, list) else [*filter(None, str(value or "").split(","))]


def _list_of(parse: _Parser) -> _Parser:
    return lambda value: [parse(item) for item in _items(value)]


def _labels(value: object) -> dict[str, str]:
    if not isinstance(value, dict):
        value = dict(str(item).partition("=")[::2] for item in _items(value))
    labels = {str(key): str(text) for key, text in value.items()}
    if any(names.qualified(key) or names.label_value(text) for key, text in labels.items()):
        raise ValueError("labels such as zone=a")
    return labels


def _external_address(value: object) -> str:
    try:
        addresses = ip_families.parse_external("", str(value))
    except ValueError:
        raise ValueError("auto, none or an IP address that other machines can reach") from None
    return ip_families.join(addresses or [value])


_IPV4 = _text(lambda text: not names.ipv4(text), "an IPv4 address")
_IPV6 = _text(lambda text: "%" not in text and not names.ipv6(text), "an IPv6 address")
_RANGES = _matching(r"[0-9a-fA-F:./,]+", "an address range such as 10.96.0.0/16")
_HOST = _matching(r"[\]\[*:.\w-]+", "a DNS name or an IP address")
_PATH = _matching(
    r"(?!/(home|root|tmp|var/tmp|run/user)(/|$))(/[\w.+@-]+)+/?",
    "an absolute path outside /home, /root and /tmp",
)
_URL = r"[\]\[\w.~:/?#@&+,=%-]+"
_PROXY = _matching(
    r"https?://([\w.~%!*+,=:-]+@)?([\w.-]+|\[[0-9a-fA-F:]+\])(:\d{1,5})?/?",
    "a URL such as http://USER:PASSWORD@HOST:PORT, with special characters percent-encoded",
)
_DESTINATION = _matching(r"[:.\w-]+(/\d{1,3})?", "names, domains, addresses or ranges")
_NAME = _text(lambda text: not names.label(text), "lower-case letters, digits and hyphens")
_TAINT = _matching(
    r"[\w./-]+(=[\w.-]*)?:(NoSchedule|PreferNoSchedule|NoExecute)", "KEY[=VALUE]:EFFECT"
)
_SIZE = _matching(r"\d+(\.\d+)?([kMGTPE]|[KMGTPE]i|e\d+)?", "a size such as 5Gi")
_AGE = _matching(r"0|(\d+(\.\d+)?(ms|[smhd]))+", "a duration such as 24h")
_RATIO = _matching(r"0|0?\.\d+|1(\.0*)?|\d(\.\d+)?e-\d+", "a number from 0 to 1")
_SECONDS = _number(0, 2**31 - 1)

SETTINGS = {
    "roles": SettingSpec([], _list_of(_one_of("control", "node")), is_fixed=True),
    "name": SettingSpec("", _NAME, is_fixed=True),
    "address": SettingSpec("", _IPV4, is_fixed=True),
    "ipv6_address": SettingSpec("", _optional(_IPV6), is_fixed=True),
    "external_address": SettingSpec("", _optional(_external_address)),
    "public_api": SettingSpec(None, _optional(_boolean, None)),
    "follow_address": SettingSpec(False, _boolean),
    "service_cidr": SettingSpec(SERVICE_CIDR, _RANGES, is_fixed=True),
    "pod_cidr": SettingSpec(POD_CIDR, _RANGES, is_fixed=True),
    "port": SettingSpec(6444, _number(2, 65532), is_fixed=True),
    "store": SettingSpec("raft", _matching(f"raft|etcd://{_URL}", "raft or etcd://HOST:PORT")),
    "labels": SettingSpec({}, _labels),
    "taints": SettingSpec([], _list_of(_TAINT)),
    "max_pods": SettingSpec(110, _number(0, 65535)),
    "pod_max_pids": SettingSpec(0, _number(0, 4194304)),
    "usage_history": SettingSpec(True, _boolean),
    "kubelet_port": SettingSpec(10250, _number(0, 65535)),
    "log_archive_size": SettingSpec(None, _optional(_SIZE, None)),
    "log_archive_age": SettingSpec(None, _optional(_AGE, None)),
    "gateway": SettingSpec(True, _boolean),
    "open_ports": SettingSpec(False, _boolean),
    "floating_address": SettingSpec("", _optional(_IPV4)),
    "control_plane_endpoint": SettingSpec("", _optional(_HOST)),
    "tls_sans": SettingSpec([], _list_of(_HOST)),
    "dns_servers": SettingSpec([], _list_of(_HOST)),
    "http_proxy": SettingSpec("", _optional(_PROXY)),
    "no_proxy": SettingSpec([], _list_of(_DESTINATION)),
    "proxy_mode": SettingSpec("auto", _one_of("auto", "iptables", "nftables")),
    "pod_routing": SettingSpec("auto", _one_of("auto", "direct", "tunnel")),
    "log_level": SettingSpec("info", _one_of("debug", "info", "warning", "error")),
    "placement": SettingSpec("spread", _one_of("spread", "pack")),
    "rebalance": SettingSpec(0, _number(0, 100)),
    "dashboard": SettingSpec(True, _boolean),
    "tracing": SettingSpec(True, _boolean),
    "otlp_endpoint": SettingSpec("", _optional(_matching(_URL, "a URL"))),
    "otlp_protocol": SettingSpec("http/protobuf", _one_of("http/protobuf", "grpc")),
    "otlp_headers_file": SettingSpec("", _optional(_PATH)),
    "gateway_trace_ratio": SettingSpec(0.01, _RATIO),
    "state_metrics": SettingSpec(True, _boolean),
    "api_workers": SettingSpec("auto", _matching(r"auto|\d{1,3}", "auto or a number")),
    "node_monitor_grace_period": SettingSpec(2, _number(2, 3600)),
    "unreachable_toleration_seconds": SettingSpec(300, _SECONDS),
    "not_ready_toleration_seconds": SettingSpec(300, _SECONDS),
    "change_history_hours": SettingSpec(24, _number(0, 24 * 90)),
    "change_history_mib": SettingSpec(16, _number(1, 64)),
    "database_quota_mib": SettingSpec(8192, _number(64, 1 << 20)),
    "backup_directories": SettingSpec([], _list_of(_PATH)),
}
