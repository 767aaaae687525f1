"""Write registry settings (mirrors, plain HTTP, private CAs) as containerd's hosts.toml files.

Both `holdfast up` and the Ansible role use this. containerd reads the files at each pull, so a
change needs no restart. Files that Holdfast did not write are never changed. Every function raises
ValueError with one sentence that names the problem.
"""

from __future__ import annotations

import base64
import contextlib
import json
import re
import ssl
import tomllib
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import urlsplit

from holdfast.api import codec
from holdfast.api.errors import ApiError
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import Durability

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

HEADER = "# Written by Holdfast from its registry settings. Changes here are lost.\n"
HOSTS_FILE = "hosts.toml"
CA_FILE = "holdfast-ca.pem"
DEFAULT_DIRECTORY = Path("/etc/containerd/certs.d")
FILE_BYTES_MAX = 1 << 20
_FIELDS = ("mirrors", "plain_http", "ca", "ca_file", "login_file")
_HOST = re.compile(r"[A-Za-z0-9]([A-Za-z0-9.-]{0,251}[A-Za-z0-9])?(:[0-9]{1,5})?")
_AUTHORIZATION = "authorization = "
_URL_PATH = re.compile(r"[A-Za-z0-9._/-]*")
_CRI_PLUGINS = {1: "cri", 2: "io.containerd.grpc.v1.cri"}
"""The plugin that pulls images, by the version of containerd's configuration."""
_CRI_IMAGES = "io.containerd.cri.v1.images"
_VERSIONED_KEYS = ("version", "plugins", "disabled_plugins", "required_plugins", "imports")
"""A configuration in which none of these is set means the same in versions 1 and 2."""


class RegistrySettings(NamedTuple):
    """The settings for one registry."""

    mirrors: tuple[str, ...] = ()
    """URLs that are tried in this order, before the registry itself."""
    plain_http: bool = False
    ca: str = ""
    """The PEM CA certificates with which the registry's certificate is verified."""


def load(path: Path) -> dict[str, RegistrySettings]:
    """Read a settings file: a YAML map from a registry's host to its fields."""
    try:
        tree, *others = [each.tree for each in codec.load_yaml(_text(path))] or [None]
    except ApiError as error:
        raise ValueError(f"{path} is not YAML: {error.message}") from None
    if others or not isinstance(tree, dict | None):
        raise ValueError(f"{path} must map the hosts of registries to their settings")
    try:
        found = {
            host: _registry(host, fields, path.parent) for host, fields in (tree or {}).items()
        }
        return _with_logins(found, tree or {}, path.parent)
    except ValueError as error:
        raise ValueError(f"{path}: {error}") from None


class _Mirror(str):
    """A mirror's URL, with the Authorization header that it needs, which no repr shows."""

    __slots__ = ("authorization",)
    authorization: str


def _with_logins(
    registries: dict[str, RegistrySettings], tree: Mapping[str, Any], base_directory: Path
) -> dict[str, RegistrySettings]:
    mirrors = [url for settings in registries.values() for url in settings.mirrors]
    for host in (host for host in tree if "login_file" in tree[host]):
        own = [url for url in mirrors if isinstance(url, _Mirror) and urlsplit(url).netloc == host]
        if not own:
            raise ValueError(f"{host}: login_file is for mirrors; pods use imagePullSecrets")
        login = _text(base_directory / str(tree[host]["login_file"])).strip()
        if ":" not in login or not login.isprintable():
            raise ValueError(f"{host}: login_file must hold one line with USER:PASSWORD")
        for url in own:
            url.authorization = f"Basic {base64.b64encode(login.encode()).decode()}"
    return registries


def _text(path: Path) -> str:
    try:
        with path.open("rb") as file:
            data = file.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        raise ValueError(f"cannot read {path}: {error.strerror}") from None
    if len(data) > FILE_BYTES_MAX:
        raise ValueError(f"{path} is larger than {FILE_BYTES_MAX} bytes")
    try:
        return codec.decode_text(data)
    except ApiError as error:
        raise ValueError(f"{path}, {error.message}") from None


def _registry(host: Any, fields: Any, base_directory: Path) -> RegistrySettings:
    if not isinstance(host, str) or not _HOST.fullmatch(host):
        raise ValueError(f"{host!r} must be a registry's HOST or HOST:PORT, without a scheme")
    if not isinstance(fields, dict):
        raise ValueError(f"{host} must be a map with the fields {', '.join(_FIELDS)}")
    if unknown := [name for name in fields if name not in _FIELDS]:
        raise ValueError(f"{host}: unknown field {unknown[0]!r}; use {', '.join(_FIELDS)}")
    mirrors, plain_http = fields.get("mirrors", []), fields.get("plain_http", False)
    if not isinstance(mirrors, list):
        raise ValueError(f"{host}: mirrors must be a list of URLs")
    if not isinstance(plain_http, bool):
        raise ValueError(f"{host}: plain_http must be true or false")
    ca = _ca(host, fields, base_directory)
    if ca and plain_http:
        raise ValueError(f"{host}: plain_http cannot be combined with a CA")
    urls = [_mirror(url, f"{host}: mirrors[{index}]") for index, url in enumerate(mirrors)]
    return RegistrySettings(tuple(dict.fromkeys(urls)), plain_http, ca)


def _mirror(url: Any, field: str) -> str:
    """Validate a mirror's URL. The error does not repeat the URL, which may hold a password."""
    scheme, _, rest = url.partition("://") if isinstance(url, str) else ("", "", "")
    host, _, path = rest.partition("/")
    if scheme not in ("http", "https") or not (_HOST.fullmatch(host) and _URL_PATH.fullmatch(path)):
        raise ValueError(f"{field} must be a URL such as https://HOST[:PORT], without credentials")
    return _Mirror(url.rstrip("/"))


def _ca(host: str, fields: Mapping[str, Any], base_directory: Path) -> str:
    ca_fields = [name for name in ("ca", "ca_file") if name in fields]
    if not ca_fields:
        return ""
    if len(ca_fields) > 1:
        raise ValueError(f"{host}: give ca or ca_file, not both")
    value = fields[ca_fields[0]]
    if not isinstance(value, str):
        raise ValueError(f"{host}: {ca_fields[0]} must be a string")
    pem = value if ca_fields == ["ca"] else _text(base_directory / value)
    if "PRIVATE KEY" in pem:
        raise ValueError(f"{host}: {ca_fields[0]} holds a private key; give only the certificate")
    try:
        cadata = pem.encode("ascii", "ignore").decode()
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=cadata)
    except (ssl.SSLError, ValueError):
        raise ValueError(f"{host}: {ca_fields[0]} holds no PEM certificate") from None
    return pem


def hosts_toml(host: str, registries: Mapping[str, RegistrySettings], directory: Path) -> str:
    """Return a registry's hosts.toml.

    A mirror's certificate is verified with the CA that `registries` has for the mirror's own host.
    `directory` is containerd's hosts directory.
    """

    def ca_line(name: str) -> list[str]:
        has_ca = registries.get(name, RegistrySettings()).ca
        return [f"ca = {_quote(directory / name / CA_FILE)}"] if has_ca else []

    lines = [f'server = "http://{host}"'] if registries[host].plain_http else ca_line(host)
    for url in registries[host].mirrors:
        parts = urlsplit(url)
        lines += ["", f"[host.{_quote(url)}]", 'capabilities = ["pull", "resolve"]']
        lines += ca_line(parts.netloc)
        if parts.path.startswith("/v2/"):  # Otherwise containerd appends /v2 to the path.
            lines.append("override_path = true")
        if header := getattr(url, "authorization", ""):
            lines += [f"[host.{_quote(url)}.header]", f"{_AUTHORIZATION}{_quote(header)}"]
    if not registries[host].mirrors:
        lines += ["", "[host]"]  # containerd 1.6 ignores a file without this table.
    return HEADER + "".join(f"{line}\n" for line in lines)


def _quote(value: object) -> str:
    return json.dumps(str(value), ensure_ascii=False)


def write(registries: Mapping[str, RegistrySettings], directory: Path) -> bool:
    """Sync Holdfast's files in containerd's hosts directory, and return whether any changed.

    Raises ValueError or OSError.
    """
    wanted = {}
    for host, settings in registries.items():
        path = directory / host / HOSTS_FILE
        if path.exists() and not _is_ours(path):
            raise ValueError(f"{path} was not written by Holdfast: remove it, or leave {host} out")
        if settings.ca:
            wanted[path.with_name(CA_FILE)] = settings.ca
        wanted[path] = hosts_toml(host, registries, directory)
    managed = [
        *filter(_is_ours, directory.glob(f"*/{HOSTS_FILE}")),
        *directory.glob(f"*/{CA_FILE}"),
    ]
    stale = [path for path in managed if path not in wanted]
    changed = [path for path, text in wanted.items() if not path.exists() or _text(path) != text]
    for path in changed:
        _replace(path, wanted[path])
    for path in stale:
        path.unlink()
        with contextlib.suppress(OSError):  # It has other files.
            path.parent.rmdir()
    return bool(changed or stale)


def _is_ours(path: Path) -> bool:
    return _text(path).startswith(HEADER)


def _replace(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    mode = path.stat().st_mode & 0o777 if path.exists() else 0o644
    atomic_files.write(
        path, text.encode(), Durability.NONE, 0o600 if _AUTHORIZATION in text else mode
    )


def enable_hosts_directory(config_file: Path) -> tuple[Path, bool]:
    """Configure the host's containerd to use a hosts directory. Raises ValueError or OSError.

    Return the directory, and whether the configuration changed so that containerd needs a restart.
    """
    before = _text(config_file) if config_file.exists() else ""
    try:
        after, directory = with_hosts_directory(before, lambda path: any(path.glob("*")))
    except ValueError as error:
        raise ValueError(f"{config_file}: {error}") from None
    if after != before:
        _replace(config_file, after)
    return directory, after != before


def with_hosts_directory(
    config: str, has_files: Callable[[Path], bool] = lambda _: False
) -> tuple[str, Path]:
    """Return containerd's configuration with `config_path` set, and the directory that it names.

    From 2.1 on, containerd pulls with its transfer service, which takes a list of directories for
    the name of one. A list is therefore cut to its first directory, unless another `has_files`.
    """
    if not tomllib.loads(config):
        config += f'version = 2\n\n[plugins."{_CRI_PLUGINS[2]}"]\n'
    elif not any(map(tomllib.loads(config).get, _VERSIONED_KEYS)):
        config = f"version = 2\n{config}"  # Without it, containerd 2 ignores the plugin's table.
    plugin = _CRI_PLUGINS.get(tomllib.loads(config).get("version", 1), _CRI_IMAGES)
    registry = _table(config, plugin, "registry")
    directories = [Path(name) for name in registry.get("config_path", "").split(":") if name]
    if any(map(has_files, directories[1:])):
        if plugin == _CRI_IMAGES:  # Older formats do not have this setting.
            config = _with_setting(config, plugin, "use_local_image_pull", value=True)
        return config, directories[0]
    if directories and ":" not in registry["config_path"]:
        return config, directories[0]
    if registry.get("mirrors") or any(
        "tls" in host_config for host_config in registry.get("configs", {}).values()
    ):
        raise ValueError("containerd cannot combine its registry.mirrors or TLS settings with ours")
    directory = directories[0] if directories else DEFAULT_DIRECTORY
    return _with_setting(config, plugin, "registry.config_path", value=str(directory)), directory


def _table(config: str, *path: str) -> dict[str, Any]:
    """Return a table below `plugins`, or {}."""
    table = tomllib.loads(config)
    for name in ("plugins", *path):
        table = table.get(name, {})
    return table


def _with_setting(config: str, plugin: str, setting: str, *, value: str | bool) -> str:
    """Return the configuration with a plugin's dotted `setting` changed, and its layout kept."""
    *tables, key = setting.split(".")
    before, text = _table(config, plugin, *tables), json.dumps(value, ensure_ascii=False)
    if before.get(key) == value:
        return config
    line, suffix = f"  {key} = {text}\n", "".join(f".{name}" for name in tables)
    pattern = rf"""^[ \t]*\[plugins\.["']?{re.escape(plugin)}["']?{re.escape(suffix)}\].*\n"""
    if header := re.search(pattern, config, re.MULTILINE):
        rest = config[header.end() :]
        if key in before:
            rest = re.sub(rf"^[ \t]*{key}[ \t]*=.*\n?", "", rest, count=1, flags=re.MULTILINE)
        config = config[: header.end()] + line + rest
    else:
        config += f'\n[plugins."{plugin}"{suffix}]\n{line}'
    with contextlib.suppress(tomllib.TOMLDecodeError):
        if _table(config, plugin, *tables).get(key) == value:
            return config
    raise ValueError(f'set {setting} of the plugin "{plugin}" to {text}')
