"""The keys of a Compose file and their types.

`canonical` checks one interpolated document, and rewrites each value into its long form, so that
merging and conversion see only one form. Defaults are added after merging, by `projects`.
Source: schema/compose-spec.json and the package `transform` of compose-go 2.16.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import difflib
import json
import posixpath
import re
import shlex
from collections.abc import Callable, Mapping
from typing import Any

from holdfast.api.features.gateway import exposure
from holdfast.applications.compose import short_forms
from holdfast.applications.compose.errors import invalid
from holdfast.applications.compose.sections import EXTENSION
from holdfast.applications.compose.variables import InterpolatedText

"""The key of a service or a volume with the settings that Compose lacks."""

Parser = Callable[[Any, str], Any]
"""Takes a value and its key path, and returns the canonical value. Raises ApiError."""

_NAME = re.compile(r"[a-zA-Z0-9._-]+")
_BOOLEANS = dict.fromkeys(("true", "y", "yes", "on"), True) | dict.fromkeys(
    ("false", "n", "no", "off"), False
)


def canonical(tree: dict[str, Any]) -> dict[str, Any]:
    """Return a document in long form. Raises ApiError that names the first invalid key."""
    document: dict[str, Any] = _DOCUMENT(tree, "")
    return document | {key: value for key, value in tree.items() if key.startswith("x-")}


def _text(value: Any, path: str) -> str:
    if value is None or isinstance(value, dict | list):
        raise invalid(path, "must be text or a number")
    return value if isinstance(value, str) else json.dumps(value)


def _scalar(parse: Callable[[str], Any]) -> Parser:
    """Return a parser that passes a scalar's text to `parse`, which may raise ValueError."""

    def parser(value: Any, path: str) -> Any:
        try:
            return parse(_text(value, path))
        except ValueError as error:
            raise invalid(path, str(error)) from None

    return parser


def _parse_boolean(text: str) -> bool:
    if text.lower() not in _BOOLEANS:
        raise ValueError(f'must be true or false, not "{text}"')
    return _BOOLEANS[text.lower()]


def _parse_integer(text: str) -> int:
    if not re.fullmatch(r"[-+]?[0-9]{1,18}", text):
        raise ValueError(f'must be a whole number, not "{text}"')
    return int(text)


def _parse_count(text: str) -> int:
    if not 0 <= _parse_integer(text) < 2**31:
        raise ValueError(f"must be from 0 to {2**31 - 1}, not {text}")
    return int(text)


def _parse_number(text: str) -> float:
    """Parse a number into the shortest decimal that has the same 32 bits, which Compose keeps."""
    import ctypes

    if not re.fullmatch(short_forms.NUMBER, text) or float(text) >= 2**31:
        raise ValueError(f'must be a number such as 0.5, not "{text}"')
    stored = ctypes.c_float(float(text)).value
    rounded = (float(f"{stored:.{digits}g}") for digits in range(1, 10))
    return next(number for number in rounded if ctypes.c_float(number).value == stored)


def _parse_protocol(text: str) -> str:
    if text.lower() not in ("", "tcp", "udp", "sctp"):
        raise ValueError(f'must be one of tcp, udp, sctp, not "{text}"')
    return text


def _mode(value: Any, path: str) -> str:
    if isinstance(value, str) and re.fullmatch(r"(0o)?[0-7]{1,4}", value):
        value = int(value, 8)
    if not isinstance(value, int) or not 0 <= value <= 0o7777:
        raise invalid(path, "must be an octal file mode such as 0440")
    return f"0{value:o}"


_boolean = _scalar(_parse_boolean)
_integer = _scalar(_parse_integer)
_count = _scalar(_parse_count)
_number = _scalar(_parse_number)
_size = _scalar(lambda text: str(short_forms.size_bytes(text) or ""))
_duration = _scalar(short_forms.duration)


def _anything(value: Any, _path: str) -> Any:
    return value


def _one_of(*choices: str) -> Parser:
    def parser(value: Any, path: str) -> str:
        if value not in choices:
            raise invalid(path, f'must be one of {", ".join(choices)}, not "{value}"')
        return str(value)

    return parser


def _list(item: Parser, *, or_single: bool = False) -> Parser:
    def parser(value: Any, path: str) -> list[Any]:
        if or_single and isinstance(value, str):
            value = [value]
        if not isinstance(value, list):
            raise invalid(path, "must be a list")
        return [item(entry, f"{path}[{index}]") for index, entry in enumerate(value)]

    return parser


def _struct(
    fields: Mapping[str, Parser],
    *,
    required: tuple[str, ...] = (),
    short: Callable[[str], dict[str, Any]] | None = None,
    owner: str = "Compose",
) -> Parser:
    """Return the parser of a mapping with known keys. `short` expands a text into the mapping."""

    def parser(value: Any, path: str) -> dict[str, Any]:
        if short is not None and isinstance(value, str):
            value = _scalar(short)(value, path)
        if not isinstance(value, dict):
            raise invalid(path, "must be a mapping")
        parsed = {}
        for key, item in value.items():
            key_path = f"{path}.{key}" if path else key
            if key not in fields and not key.startswith("x-"):
                near = difflib.get_close_matches(key, fields, 1)
                hint = f'; did you mean "{near[0]}"?' if near else ""
                raise invalid(key_path, f"{owner} has no such key{hint}")
            if key not in fields and path and _is_meant_as_extension(key):
                place = f"services.NAME.{EXTENSION}"
                raise invalid(key_path, f"nothing reads this key; write the settings under {place}")
            if key in fields and (item is not None or key in ("command", "entrypoint")):
                parsed[key] = fields[key](item, key_path)
        for key in required:
            if parsed.get(key) in (None, ""):
                raise invalid(path, f"needs the key {key}")
        return parsed

    return parser


def _is_meant_as_extension(key: str) -> bool:
    """Other keys that start with "x-" belong to other programs, and are dropped."""
    return bool(difflib.get_close_matches(key.lower(), [EXTENSION], 1, 0.85))


def _named(item: Parser, *, listed_as: Any = ...) -> Parser:
    """Return the parser of a mapping by name. With `listed_as`, a list of names is valid too."""

    def parser(value: Any, path: str) -> dict[str, Any]:
        if isinstance(value, list) and listed_as is not ...:
            value = dict.fromkeys(_texts(value, path), listed_as)
        if not isinstance(value, dict):
            raise invalid(path, "must be a mapping")
        for name in value:
            if not _NAME.fullmatch(name):
                raise invalid(path, f'the name "{name}" may have only letters, digits and ._-')
        return {name: item(entry, f"{path}.{name}") for name, entry in value.items()}

    return parser


def _or_null(parser: Parser) -> Parser:
    return lambda value, path: None if value is None else parser(value, path)


def _fields(parser: Parser, names: str) -> dict[str, Parser]:
    return dict.fromkeys(names.split(), parser)


_texts = _list(_text)


def _assignments(value: Any, path: str) -> dict[str, str | None]:
    """Parse a mapping or a list of NAME=VALUE. A name without a value maps to None."""
    if isinstance(value, list):
        value = {
            entry.partition("=")[0]: InterpolatedText.value_of(entry) if "=" in entry else None
            for entry in _texts(value, path)
        }
    if not isinstance(value, dict):
        raise invalid(path, "must be a mapping, or a list of NAME=VALUE")
    return {name: _or_null(_text)(item, f"{path}.{name}") for name, item in value.items()}


def _labels(value: Any, path: str) -> dict[str, str]:
    return {name: text or "" for name, text in _assignments(value, path).items()}


def _command(value: Any, path: str) -> Any:
    if not isinstance(value, str):
        return _or_null(_texts)(value, path)
    return _scalar(lambda text: InterpolatedText.split_words(text, short_forms.command))(
        value, path
    )


def _health_test(value: Any, path: str) -> list[str]:
    words: list[str] = ["CMD-SHELL", value] if isinstance(value, str) else _texts(value, path)
    if words and words[0] != "NONE" and words[0] not in ("CMD", "CMD-SHELL"):
        raise invalid(path, "must be NONE, or CMD or CMD-SHELL followed by a command")
    return words


def _extra_hosts(value: Any, path: str) -> list[str]:
    if isinstance(value, dict):
        value = [
            f"{host}={_text(address, f'{path}.{host}')}"
            for host, addresses in value.items()
            for address in (addresses if isinstance(addresses, list) else [addresses])
        ]
    entries = []
    for entry in _texts(value, path):
        host, separator, addresses = entry.partition("=" if "=" in entry else ":")
        if not host or not separator:
            raise invalid(path, f'"{entry}" is not HOST=ADDRESS')
        entries += [f"{host}={address.strip('[]')}" for address in addresses.split(",")]
    return entries


def _published(text: str) -> str:
    return text if not text or short_forms.port_range(text) else ""


def _target_port(text: str) -> int:
    if not 0 < _parse_integer(text) < 65536:
        raise ValueError(f"must be a port from 1 to 65535, not {text}")
    return int(text)


_PORT = _struct(
    {
        **_fields(_text, "name mode app_protocol"),
        "host_ip": _scalar(lambda text: text and short_forms.address(text)),
        "target": _scalar(_target_port),
        "published": _scalar(_published),
        "protocol": _scalar(_parse_protocol),
    },
    required=("target",),
)


class StatedMode(str):
    """A port's mode that the file has written. Compose's model gives all others "ingress" too."""

    __slots__ = ()


def _port(value: Any, path: str) -> list[dict[str, Any]]:
    entries = [value] if isinstance(value, dict) else _scalar(short_forms.ports)(value, path)
    ports = [_PORT(entry, path) for entry in entries]
    for port in (each for each in ports if each.get("mode")):
        port["mode"] = StatedMode(port["mode"])
    return [{"mode": "ingress", "protocol": "tcp"} | port for port in ports]


def _ports(value: Any, path: str) -> list[dict[str, Any]]:
    ports: list[dict[str, Any]] = []

    def add(entry: Any, entry_path: str) -> None:
        ports.extend(_port(entry, entry_path))
        if len(ports) > 2 * short_forms.PORTS_MAX:
            raise invalid(path, f"has more than {2 * short_forms.PORTS_MAX} ports")

    _list(add)(value, path)
    return ports


def _ulimit(value: Any, path: str) -> Any:
    both = _struct(_fields(_integer, "soft hard"))
    return (both if isinstance(value, dict) else _integer)(value, path) or {}


def _resource(fields: Mapping[str, Parser]) -> Parser:
    """Return the parser of a top-level network, volume, secret or config."""
    struct = _struct({"name": _text, "external": _boolean, "labels": _labels, **fields})

    def parser(value: Any, path: str) -> Any:
        if isinstance(value, dict) and isinstance(value.get("external"), dict):
            value = value | value["external"] | {"external": True}
        return struct({} if value is None else value, path)

    return _named(parser)


_MOUNT = _struct(
    {
        **_fields(_text, "source consistency"),
        "target": _scalar(lambda text: text and posixpath.normpath(text).replace("//", "/")),
        "type": _one_of("bind", "volume", "tmpfs", "cluster", "npipe", "image"),
        "read_only": _boolean,
        "bind": _struct(
            {**_fields(_text, "propagation recursive selinux"), "create_host_path": _boolean}
        ),
        "volume": _struct({"nocopy": _boolean, "subpath": _text, "labels": _labels}),
        "tmpfs": _struct({"size": _size, "mode": _integer}),
        "image": _struct({"subpath": _text}),
    },
    required=("type", "target"),
    short=short_forms.volume,
)
_FILE_MOUNTS = _list(
    _struct(
        {**_fields(_text, "source target uid gid"), "mode": _mode},
        required=("source",),
        short=lambda text: {"source": text},
    )
)
_BUILD = _struct(
    {
        **_fields(_text, "context dockerfile dockerfile_inline network target isolation"),
        **_fields(_text, "provenance sbom"),
        **_fields(_texts, "entitlements cache_from cache_to tags platforms"),
        **_fields(_boolean, "no_cache pull privileged"),
        **_fields(_labels, "labels additional_contexts"),
        "no_cache_filter": _list(_text, or_single=True),
        "args": _assignments,
        "ssh": lambda value, path: [
            f"{name}={socket}" if socket else name for name, socket in _labels(value, path).items()
        ],
        "shm_size": _size,
        "extra_hosts": _extra_hosts,
        "secrets": _FILE_MOUNTS,
        "ulimits": _named(_ulimit),
    },
    short=lambda text: {"context": text},
)
_UPDATE = _struct(
    {
        **_fields(
            _scalar(lambda text: short_forms.duration(text).removeprefix("0s")), "delay monitor"
        ),
        **_fields(_text, "failure_action order"),
        "parallelism": _count,
        "max_failure_ratio": _number,
    }
)
_DEVICE_REQUEST = _struct(
    {
        **_fields(_texts, "capabilities device_ids"),
        "count": _scalar(lambda text: -1 if text.lower() == "all" else _parse_integer(text)),
        "driver": _text,
        "options": _labels,
    }
)
_DEPLOY = _struct(
    {
        **_fields(_text, "mode endpoint_mode"),
        **_fields(_UPDATE, "update_config rollback_config"),
        "replicas": _count,
        "labels": _labels,
        "resources": _struct(
            {
                "limits": _struct({"cpus": _number, "memory": _size, "pids": _integer}),
                "reservations": _struct(
                    {
                        "cpus": _number,
                        "memory": _size,
                        "generic_resources": _list(_anything),
                        "devices": _list(_DEVICE_REQUEST),
                    }
                ),
            }
        ),
        "restart_policy": _struct(
            {"condition": _text, "max_attempts": _count, **_fields(_duration, "delay window")}
        ),
        "placement": _struct(
            {
                "constraints": _texts,
                "preferences": _list(_anything),
                "max_replicas_per_node": _count,
            }
        ),
    }
)


def _parse_host(text: str) -> str:
    if not exposure.is_host(text):
        raise ValueError(f'"{text}" is not a lowercase DNS name')
    return text


def _parse_path(text: str) -> str:
    if not text.startswith("/"):
        raise ValueError('must start with "/"')
    return text


def _checked(check: Callable[[str], object]) -> Parser:
    """Return the parser of a text for which `check` raises no ValueError."""

    def parse(text: str) -> str:
        check(text)
        return text

    return _scalar(parse)


def _release(value: Any, path: str) -> str:
    """Return one line, which an override file replaces. It would append to a list."""
    words = _command(value, path)
    words = (isinstance(value, str) and short_forms.shell_command(value)) or words
    return InterpolatedText.joined(words, shlex.join)


def _parse_schedule(text: str) -> object:
    from holdfast.api.values import cron

    return cron.parse(text)


def _parse_time_zone(text: str) -> object:
    from holdfast.api.values import cron

    return cron.zone(text)


_EXTENSION = _struct(
    {
        **_fields(_list(_scalar(_parse_host), or_single=True), "hosts redirects"),
        "port": _scalar(_target_port),
        "passthrough": _boolean,
        "issuer": _text,
        "health_path": _scalar(_parse_path),
        **_fields(_release, "release check"),
        "role": _one_of("code", "data", "other"),
        "backup": _boolean,
        "schedule": _checked(_parse_schedule),
        "time_zone": _checked(_parse_time_zone),
    },
    owner=EXTENSION,
)
_VOLUME_EXTENSION = _struct(
    {"shared": _boolean, "use": _one_of("data", "files", "assets")}, owner=EXTENSION
)
_HOOK = _struct(
    {
        **_fields(_text, "user working_dir"),
        "command": _command,
        "privileged": _boolean,
        "environment": _assignments,
    },
)
_WATCH_RULE = _struct(
    {
        **_fields(_text, "path target"),
        **_fields(_list(_text, or_single=True), "ignore include"),
        **_fields(_boolean, "initial_sync x-initialSync"),
        "action": _one_of("rebuild", "restart", "sync", "sync+exec", "sync+restart"),
        "exec": _HOOK,
    },
    required=("path", "action"),
)
_ATTACHMENT = _struct(
    {
        **_fields(_text, "interface_name ipv4_address ipv6_address mac_address"),
        **_fields(_texts, "aliases link_local_ips"),
        **_fields(_integer, "priority gw_priority"),
        "use_service_name_alias": _boolean,
        "driver_opts": _labels,
    }
)
_DEPENDENCY = _struct(
    {
        "condition": _one_of(
            "service_started", "service_healthy", "service_completed_successfully"
        ),
        **_fields(_boolean, "restart required"),
    },
    required=("condition",),
)
SERVICE_KEYS: dict[str, Parser] = {
    **_fields(_text, "cgroup cgroup_parent container_name cpuset domainname hostname image ipc"),
    **_fields(_text, "isolation mac_address network_mode pid platform pull_policy restart runtime"),
    **_fields(_text, "pull_refresh_after stop_signal umask user userns_mode uts working_dir"),
    EXTENSION: _EXTENSION,
    **_fields(_texts, "cap_add cap_drop device_cgroup_rules dns_opt expose external_links links"),
    **_fields(_texts, "group_add profiles security_opt volumes_from"),
    **_fields(_list(_text, or_single=True), "dns_search label_file tmpfs"),
    **_fields(_boolean, "attach init oom_kill_disable privileged read_only stdin_open tty"),
    **_fields(_boolean, "use_api_socket"),
    **_fields(_integer, "cpu_count cpu_period cpu_quota cpu_rt_period cpu_rt_runtime cpu_shares"),
    **_fields(_integer, "oom_score_adj pids_limit"),
    **_fields(_number, "cpus cpu_percent"),
    **_fields(_size, "mem_limit mem_reservation mem_swappiness memswap_limit shm_size"),
    **_fields(_labels, "annotations labels storage_opt sysctls"),
    **_fields(_command, "command entrypoint"),
    **_fields(_FILE_MOUNTS, "configs secrets"),
    **_fields(_list(_HOOK), "post_start pre_stop"),
    **_fields(_anything, "blkio_config credential_spec models provider"),
    "build": _BUILD,
    "depends_on": _named(_DEPENDENCY, listed_as={"condition": "service_started", "required": True}),
    "deploy": _DEPLOY,
    "develop": _struct({"watch": _list(_WATCH_RULE)}),
    "devices": _list(
        _struct(
            _fields(_text, "source target permissions"),
            required=("source",),
            short=short_forms.device,
        )
    ),
    "dns": lambda value, path: [*filter(None, _list(_text, or_single=True)(value, path))],
    "gpus": lambda value, path: _list(_DEVICE_REQUEST)(
        [{"count": -1}] if value == "all" else value, path
    ),
    "env_file": _list(
        _struct(
            {"path": _text, "format": _one_of("raw", ""), "required": _boolean},
            required=("path",),
            short=lambda text: {"path": text},
        ),
        or_single=True,
    ),
    "environment": _assignments,
    "extends": _struct(
        _fields(_text, "service file"), required=("service",), short=lambda text: {"service": text}
    ),
    "extra_hosts": _extra_hosts,
    "healthcheck": _struct(
        {
            **_fields(_duration, "interval timeout start_period start_interval"),
            "test": _health_test,
            "retries": _integer,
            "disable": _boolean,
        }
    ),
    "logging": _struct({"driver": _text, "options": _labels}),
    "networks": _named(_or_null(_ATTACHMENT), listed_as=None),
    "ports": _ports,
    "scale": _count,
    "stop_grace_period": _duration,
    "ulimits": _named(_ulimit),
    "volumes": _list(_MOUNT),
}
_NOT_IN_HOOKS = (
    "attach build container_name depends_on deploy develop expose extends external_links"
    " healthcheck links ports post_start pre_stop profiles provider restart scale stdin_open tty"
)
SERVICE_KEYS["pre_start"] = _list(
    _struct(
        {key: each for key, each in SERVICE_KEYS.items() if key not in _NOT_IN_HOOKS.split()}
        | {"per_replica": _boolean}
    )
)
_DRIVER = {"driver": _text, "driver_opts": _labels}
_FILE_SOURCE = _fields(_text, "file environment template_driver")
_DOCUMENT = _struct(
    {
        **_fields(_text, "name version"),
        **_fields(_anything, "models jobs"),
        "include": _list(
            _struct(
                {
                    **_fields(_list(_text, or_single=True), "path env_file"),
                    "project_directory": _text,
                },
                required=("path",),
                short=lambda text: {"path": text},
            )
        ),
        "services": _named(_struct(SERVICE_KEYS)),
        "networks": _resource(
            {
                **_DRIVER,
                **_fields(_boolean, "internal attachable enable_ipv4 enable_ipv6"),
                "ipam": _struct({"driver": _text, "config": _list(_anything), "options": _labels}),
            }
        ),
        "volumes": _resource({**_DRIVER, EXTENSION: _VOLUME_EXTENSION}),
        "secrets": _resource({**_DRIVER, **_FILE_SOURCE}),
        "configs": _resource({"content": _text, **_FILE_SOURCE}),
    }
)
