"""Reading and writing kubeconfig files. This package is part of the public API.

    files = kubeconfig.paths(None, os.environ, Path.home())
    client = Client.connect(kubeconfig.load(files))

The files are compatible with kubectl. `server:` is the address of the Kubernetes REST gateway, and
the gRPC endpoints are in an extension of the cluster entry:

    extensions:
    - name: holdfast.dev/grpc
      extension: {endpoints: ["127.0.0.1:6444"]}

Several files are merged as kubectl merges them: the first file to define a name or the current
context wins. When Holdfast writes to a file, it replaces only the cluster and the user named
"holdfast". It keeps all other entries, even in the file that a control node created.

In this package, a `tree` is the content of a kubeconfig file as nested dicts and lists.
"""

from __future__ import annotations

import base64
import binascii
import contextlib
import os
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

from holdfast.api.errors import ApiError, Reason
from holdfast.api.kubeconfig import identities
from holdfast.api.kubeconfig.edits import use_context
from holdfast.api.kubeconfig.files import (
    FILE_BYTES_MAX,
    SECTIONS,
    Config,
    describe_paths,
    entries,
    entry_of,
    parse,
    read,
    save,
)
from holdfast.api.transport.routes import ServerRoute, parse_proxy_url

if TYPE_CHECKING:
    from holdfast.api.client.endpoint import Endpoint

__all__ = [
    "EXTENSION",
    "FILE_BYTES_MAX",
    "NAME",
    "REST_PORT",
    "Config",
    "Context",
    "contexts",
    "endpoint",
    "join",
    "load",
    "load_admin",
    "merge_into",
    "namespace",
    "ours",
    "paths",
    "read",
    "update",
    "use_context",
    "write",
]

NAME = "holdfast"
"""The name of the cluster, user and context that Holdfast writes."""
EXTENSION = "holdfast.dev/grpc"
"""The name of the cluster extension that lists the gRPC endpoints."""
REST_PORT = 6443
"""The default port of the REST gateway."""
_CLUSTERS = ("clusters", "cluster")
_CONFLICTS_WITH_CA_DATA = ("certificate-authority", "insecure-skip-tls-verify")
"""Fields of a cluster that kubectl rejects beside `certificate-authority-data`."""


@dataclass(frozen=True, slots=True)
class Context:
    """A context, as `holdfast config get-contexts` lists it."""

    name: str
    cluster: str
    user: str
    namespace: str
    """The context's default namespace, or "" if it sets none."""
    current: bool
    """Whether this is the current context."""


def paths(flag: str | None, environment: Mapping[str, str], home: Path) -> tuple[Path, ...]:
    """Return the files to read: `flag` (--kubeconfig), else $KUBECONFIG, else ~/.kube/config."""
    if flag:
        return (Path(flag),)
    env_value = environment.get("KUBECONFIG", "")
    env_paths = tuple(Path(part) for part in env_value.split(os.pathsep) if part)
    return env_paths or (home / ".kube" / "config",)


def load(files: tuple[Path, ...], context: str | None = None) -> Endpoint:
    """Read `files` and return the endpoint of `context`, which defaults to the current context.

    Raises ApiError with a message that names what is missing or invalid.
    """
    return endpoint(read(files), context)


def load_admin(path: Path) -> Endpoint:
    """Return the administrator's endpoint from a control node's own kubeconfig. Raises ApiError.

    The "holdfast" cluster and user are used, whichever context is selected in the file. The
    connection is direct, because a proxy or server name in the file is meant for other machines.
    """
    contexts = {NAME: {"cluster": NAME, "user": NAME}}
    config, direct = read((path,)), {"proxy-url": "", "tls-server-name": ""}
    clusters = {name: {**cluster, **direct} for name, cluster in config.clusters.items()}
    return endpoint(replace(config, clusters=clusters, contexts=contexts), NAME)


def endpoint(config: Config, context: str | None = None) -> Endpoint:
    """Return the endpoint of a context in `config`, by default the current one. Raises ApiError."""
    from holdfast.api.client.endpoint import Endpoint, token_listener

    name = context or config.current
    if not name:
        raise ApiError(
            Reason.BAD_REQUEST,
            f"{describe_paths(config)} has no current context: "
            "set one with `holdfast config use-context`",
        )
    context_entry = entry_of(config, "contexts", name, "there is no")
    cluster_name, user_name = (
        str(context_entry.get("cluster", "")),
        str(context_entry.get("user", "")),
    )
    cluster = entry_of(config, "clusters", cluster_name, f'context "{name}" names an unknown')
    user = entry_of(config, "users", user_name, f'context "{name}" names an unknown')
    origin = config.sources["clusters", cluster_name]
    ca_pem = read_ca(cluster, f'cluster "{cluster_name}"', origin)
    origin_of_user = config.sources["users", user_name]
    listeners, owner = _endpoints(cluster, cluster_name, origin), f'user "{user_name}"'
    certificate_pem = _read_pem(user, "client-certificate", owner, origin_of_user)
    token = identities.token_of(user, f"{owner} in {origin_of_user}", origin_of_user.parent)
    found = Endpoint(
        listeners,
        ca_pem,
        cluster_id=str(_grpc_extension(cluster).get("cluster-id") or ""),
        impersonation=identities.impersonation_of(user, f"{owner} in {origin_of_user}"),
        route=read_route(cluster, f'cluster "{cluster_name}"', origin),
    )
    if token and certificate_pem:
        message = f"{owner} in {origin_of_user} has both a certificate and a token: remove one"
        raise ApiError(Reason.BAD_REQUEST, message)
    if token:
        return replace(found, addresses=tuple(map(token_listener, listeners)), token=token)
    key_pem = _read_pem(user, "client-key", owner, origin_of_user)
    return replace(found, certificate_pem=certificate_pem, key_pem=key_pem)


def read_ca(cluster: Mapping[str, Any], owner: str, origin: Path) -> bytes:
    """Return the CA certificates of the cluster entry `owner` of a file. Raises ApiError."""
    if ca_pem := _read_pem(cluster, "certificate-authority", owner, origin):
        return ca_pem
    message = (
        f"{owner} in {origin} has no certificate-authority-data, without which `holdfast` cannot"
        f" verify the server"
    )
    raise ApiError(Reason.BAD_REQUEST, message)


def read_route(cluster: Mapping[str, Any], owner: str, origin: Path) -> ServerRoute:
    """Return the `proxy-url` and `tls-server-name` of a cluster entry. Raises ApiError."""
    text = str(cluster.get("proxy-url") or "")
    if (proxy_url := text and parse_proxy_url(text)) is None:
        message = f"the proxy-url of {owner} in {origin} must be an http:// or socks5:// address"
        raise ApiError(Reason.BAD_REQUEST, message)
    if name := cluster.get("tls-server-name"):
        # The name is that of `server`. The other control nodes need not have it.
        with contextlib.suppress(ValueError):
            host = urlsplit("//" + str(cluster.get("server")).removeprefix("https://")).hostname
            return ServerRoute(proxy_url, host or "", str(name))
    return ServerRoute(proxy_url)


def has_endpoints(cluster: Mapping[str, Any]) -> bool:
    """Return whether a cluster entry has the extension `EXTENSION`."""
    return any(item.get("name") == EXTENSION for item in _extensions(cluster))


def addresses(config: Config, context: str | None = None) -> tuple[str, ...]:
    """Return the mutual-TLS listeners of a context that `endpoint` has accepted."""
    name = str(config.contexts[context or config.current]["cluster"])
    return _endpoints(config.clusters[name], name, config.sources["clusters", name])


def server_url(config: Config, context: str | None = None) -> str:
    """Return the https:// address of the REST API of a context's cluster. Raises ApiError."""
    context_name = context or config.current
    name = str(entry_of(config, "contexts", context_name, "there is no").get("cluster", ""))
    cluster = entry_of(config, "clusters", name, f'context "{context_name}" names an unknown')
    server = str(cluster.get("server") or "")
    if not server.startswith("https://"):
        raise ApiError(Reason.BAD_REQUEST, f'the server of cluster "{name}" is not an https:// URL')
    return server.rstrip("/")


def contexts(config: Config) -> list[Context]:
    """Return all contexts, sorted by name."""
    return [
        Context(
            name,
            str(entry.get("cluster", "")),
            str(entry.get("user", "")),
            str(entry.get("namespace", "")),
            name == config.current,
        )
        for name, entry in sorted(config.contexts.items())
    ]


def namespace(config: Config, context: str | None = None) -> str:
    """Return the namespace of a context (by default the current one), or "default" if unset."""
    entry = config.contexts.get(context or config.current, {})
    return str(entry.get("namespace") or "default")


def ours(credentials: Endpoint, server: str) -> dict[str, Any]:
    """Return a new kubeconfig tree whose cluster, user and context are named "holdfast".

    `credentials` is the endpoint to write, and must have a client certificate.
    `server` is the URL of the REST gateway, such as "https://host:6443".
    """
    assert credentials.certificate_pem is not None, "a kubeconfig without a certificate"
    assert credentials.key_pem is not None, "a kubeconfig without a key"
    user = {
        "client-certificate-data": _base64(credentials.certificate_pem),
        "client-key-data": _base64(credentials.key_pem),
    }
    return _tree(cluster_entry(credentials, server), NAME, user, "")


def for_token(
    cluster: Mapping[str, Any], user: str, token: str, namespace: str, context: str = ""
) -> dict[str, Any]:
    """Return a new kubeconfig tree for a user with a token, given the `cluster_entry`.

    `context` names the context and the cluster, so that the file can be merged with another
    cluster's.
    """
    return _tree(cluster, user_entry_name(user, context), {"token": token}, namespace, context)


def user_entry_name(user: str, context: str) -> str:
    """Return the name under which `for_token` lists a user."""
    return f"{user}@{context}" if context else user


def cluster_entry(cluster: Endpoint, server: str) -> dict[str, Any]:
    """Return the entry for a cluster's CA and mutual-TLS listeners, and the URL of its REST API."""
    extension: dict[str, Any] = {"endpoints": list(cluster.addresses)}
    if cluster.cluster_id:
        extension["cluster-id"] = cluster.cluster_id
    return {
        "server": server,
        **({"tls-server-name": name} if (name := cluster.route.tls_server_name) else {}),
        "certificate-authority-data": _base64(cluster.ca_pem),
        "extensions": [{"name": EXTENSION, "extension": extension}],
    }


def _tree(
    cluster: Mapping[str, Any], name: str, user: Mapping[str, str], namespace: str, title: str = ""
) -> dict[str, Any]:
    context = {"cluster": title or NAME, "user": name}
    context |= {"namespace": namespace} if namespace else {}
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": title or NAME, "cluster": cluster}],
        "users": [{"name": name, "user": user}],
        "contexts": [{"name": title or name, "context": context}],
        "current-context": title or name,
        "preferences": {},
    }


def write(path: Path, tree: Mapping[str, Any]) -> None:
    """Write a kubeconfig atomically, with mode 0600.

    Raises ApiError (Conflict) if the file exists and lists other clusters.
    """
    if path.exists():
        cluster_names = {str(item.get("name")) for item in parse(path).get("clusters") or []}
        if cluster_names - {NAME}:
            message = f"{path} holds other clusters: it is not overwritten"
            raise ApiError(Reason.CONFLICT, message)
    save(path, tree)


def update(path: Path, tree: Mapping[str, Any]) -> None:
    """Update the "holdfast" cluster and user in a file from `tree`, and keep everything else.

    The current context is kept too. Raises ApiError, without changing the file, if it is invalid,
    or if it lists several clusters and its "holdfast" entry is a different cluster.
    """
    clusters = read((path,)).clusters if path.exists() else {}
    new_cluster = dict(entries(tree, *_CLUSTERS, path))[NAME]
    if len(clusters) > 1 and NAME in clusters and not is_same_cluster(clusters[NAME], new_cluster):
        raise _name_taken(path)
    merged = _merge_into_file(path, tree)
    save(path, {**merged, "current-context": merged.get("current-context") or NAME})


def merge_into(path: Path, tree: Mapping[str, Any]) -> None:
    """Merge the "holdfast" cluster, user and context into a file, and select that context.

    Other entries are kept. Raises ApiError (BadRequest), without changing the file, if it is
    invalid.
    """
    save(path, {**_merge_into_file(path, tree), "current-context": NAME})


def _merge_into_file(path: Path, tree: Mapping[str, Any]) -> dict[str, Any]:
    """Return the file's contents with the "holdfast" entries from `tree`, without writing them.

    An existing "holdfast" context is kept, because the file's owner chose its namespace and user.
    """
    merged = {"apiVersion": "v1", "kind": "Config", **(parse(path) if path.exists() else {})}
    for section, entry_key in SECTIONS.items():
        existing = entries(merged, section, entry_key, path)
        old = dict(existing).get(NAME)
        new = dict(entries(tree, section, entry_key, path)).get(NAME, old)
        if section == "contexts":
            new = old or {"cluster": NAME, "user": NAME}
        elif section == "clusters" and old and new:
            new = _merged_cluster(old, new)
        pairs = {**dict(existing), NAME: new}.items()
        merged[section] = [{"name": name, entry_key: entry} for name, entry in pairs]
    return merged


def _merged_cluster(old: Mapping[str, Any], new: Mapping[str, Any]) -> dict[str, Any]:
    """Return the entry `new`, plus what the user added to `old`, such as `proxy-url`.

    Other tools' extensions are kept too.
    """
    retained = {key: value for key, value in old.items() if key not in _CONFLICTS_WITH_CA_DATA}
    extensions = [item for item in _extensions(new) if item.get("name") == EXTENSION]
    extensions += [item for item in _extensions(old) if item.get("name") != EXTENSION]
    return {**retained, **new, "extensions": extensions}


def join(files: tuple[Path, ...], own: Path) -> Path:
    """Merge Holdfast's kubeconfig file `own` into the user's, and return the file written.

    The "holdfast" context becomes the current one. Like kubectl, this writes to the first of
    `files` that exists, or else the last. Raises ApiError, without changing the file, if it is
    invalid or its "holdfast" entry is a different cluster.
    """
    path = next((file for file in files if file.exists()), files[-1])
    tree = parse(own)
    if path.exists():
        existing, incoming = (
            dict(entries(source, *_CLUSTERS, path)).get(NAME) for source in (parse(path), tree)
        )
        if existing and incoming and not is_same_cluster(existing, incoming):
            raise _name_taken(path)
    merge_into(path, tree)
    return path


def _name_taken(path: Path) -> ApiError:
    """Return the error for a file whose "holdfast" entry is a different cluster."""
    message = f'{path} has another cluster named "{NAME}": it is not overwritten'
    return ApiError(Reason.CONFLICT, message)


def is_same_cluster(existing: Mapping[str, Any], incoming: Mapping[str, Any]) -> bool:
    """Return whether two cluster entries have the same ID, CA or endpoints.

    The same endpoints with a different CA mean that the cluster was recreated.
    """
    cluster_id = _grpc_extension(existing).get("cluster-id")
    if cluster_id and cluster_id == _grpc_extension(incoming).get("cluster-id"):
        return True
    key = "certificate-authority-data"
    return existing.get(key) == incoming.get(key) or (
        _grpc_extension(existing).get("endpoints") == _grpc_extension(incoming).get("endpoints")
    )


def _extensions(cluster: Mapping[str, Any]) -> list[dict[str, Any]]:
    items = cluster.get("extensions")
    return [item for item in items if isinstance(item, dict)] if isinstance(items, list) else []


def _grpc_extension(cluster: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the contents of the extension `EXTENSION`, or {} if it is missing or malformed."""
    extensions = (
        item.get("extension") for item in _extensions(cluster) if item.get("name") == EXTENSION
    )
    extension = next(extensions, None)
    return extension if isinstance(extension, dict) else {}


def _endpoints(cluster: Mapping[str, Any], name: str, path: Path) -> tuple[str, ...]:
    for item in _extensions(cluster):
        if item.get("name") == EXTENSION:
            endpoints = _grpc_extension(cluster).get("endpoints")
            if (
                isinstance(endpoints, list)
                and endpoints
                and all(isinstance(a, str) for a in endpoints)
            ):
                return tuple(endpoints)
            message = f'cluster "{name}" in {path}: {EXTENSION} must hold endpoints: [host:port]'
            raise ApiError(Reason.BAD_REQUEST, message)
    raise ApiError(
        Reason.BAD_REQUEST,
        f'cluster "{name}" in {path} is not a Holdfast cluster: it has no extension {EXTENSION}',
    )


def _read_pem(entry: Mapping[str, Any], key: str, owner: str, path: Path) -> bytes | None:
    """Return `<key>-data` decoded from base64, or else the file at `<key>`, or else None.

    `path` is the kubeconfig, to which the file name is relative. `owner` names the entry in errors.
    """
    encoded, file = entry.get(f"{key}-data"), entry.get(key)
    if encoded:
        try:
            return base64.b64decode(str(encoded).replace("\n", ""), validate=True)
        except (binascii.Error, ValueError, TypeError):
            message = f"{owner} in {path}: {key}-data is not base64"
            raise ApiError(Reason.BAD_REQUEST, message) from None
    if file:
        try:
            return (path.parent / str(file)).read_bytes()
        except OSError as error:
            message = f"{owner} in {path}: cannot read {key} {file}: {error.strerror}"
            raise ApiError(Reason.BAD_REQUEST, message) from None
    return None


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode()
