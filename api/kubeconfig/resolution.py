"""Turns any context that kubectl can use into one that `kubeconfig.endpoint` accepts.

That can run a credential plugin and contact the server, so call it only for the context that the
user has selected. Nothing is written to a file.
"""

from __future__ import annotations

import base64
import io
import os
import ssl
import subprocess
import sys
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from holdfast.api import kubeconfig
from holdfast.api.errors import ApiError, Reason
from holdfast.api.kubeconfig.files import Config
from holdfast.api.transport import tunnels

DISCOVERY_S = 10.0
VERSION_BYTES_MAX = 64 << 10
_CERTIFICATE = ("client-certificate", "client-certificate-data", "client-key", "client-key-data")


def resolve(config: Config, context: str | None, server: str = "", token: str = "") -> Config:
    """Return `config` with a context's cluster and user completed. Raises ApiError.

    `server` replaces the cluster's address, and `token` all of the user's credentials.
    """
    entry = config.contexts.get(context or config.current, {})
    cluster_name, user_name = str(entry.get("cluster", "")), str(entry.get("user", ""))
    if cluster_name not in config.clusters or not (token or user_name in config.users):
        return config  # `kubeconfig.endpoint` names what is missing.
    cluster, origin = dict(config.clusters[cluster_name]), config.sources["clusters", cluster_name]
    if server and server != cluster.get("server"):
        cluster |= {"server": server, "extensions": [], "tls-server-name": ""}  # As kubectl does.
    if not kubeconfig.has_endpoints(cluster):
        extension = {"endpoints": [_discover(cluster, f'cluster "{cluster_name}"', origin)]}
        cluster["extensions"] = [{"name": kubeconfig.EXTENSION, "extension": extension}]
    sources = {("users", user_name): origin, **config.sources}
    user = dict(config.users.get(user_name, {}))
    if token:
        user = {key: value for key, value in user.items() if key.startswith("as")} | {
            "token": token
        }
    # As in client-go, a token or certificate in the file makes the plugin unnecessary.
    plugin = user.pop("exec", None)
    if plugin and not any(map(user.get, ("token", "tokenFile", *_CERTIFICATE))):
        user |= _run_plugin(plugin, cluster, sources["users", user_name])
    clusters, users = {**config.clusters, cluster_name: cluster}, {**config.users, user_name: user}
    return replace(config, clusters=clusters, users=users, sources=sources)


def _discover(cluster: Mapping[str, Any], owner: str, origin: Path) -> str:
    """Return the gRPC address beside a REST server, once that has turned out to be Holdfast."""
    from holdfast.system.network import downloads

    server, ca_pem = str(cluster.get("server") or ""), kubeconfig.read_ca(cluster, owner, origin)
    route, version = kubeconfig.read_route(cluster, owner, origin), io.BytesIO()

    def connect() -> ssl.SSLSocket:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.load_verify_locations(cadata=ca_pem.decode())
        with tunnels.connect_blocking(route.proxy_url, host, port, DISCOVERY_S) as plain:
            return tls.wrap_socket(plain, server_hostname=route.tls_name(host))

    try:
        parts = urlsplit(server if "://" in server else f"https://{server}")
        host, port, url = parts.hostname or "", parts.port or 443, f"https://{parts.netloc}/version"
        downloads.download(
            url, version, VERSION_BYTES_MAX, silence_s=DISCOVERY_S, attempts_max=1, connect=connect
        )
    except downloads.DownloadStatusError:
        pass  # Holdfast shows its version to everybody.
    except (downloads.DownloadError, ValueError) as error:
        message = f'cannot reach the server "{server}" of {owner} in {origin}: {error}'
        raise ApiError(Reason.UNAVAILABLE, message) from None
    if b"holdfast" not in version.getvalue():
        raise ApiError(Reason.BAD_REQUEST, f"{owner} in {origin} is not a Holdfast cluster")
    return f"[{host}]:{port + 1}" if ":" in host else f"{host}:{port + 1}"


def _run_plugin(plugin: Any, cluster: Mapping[str, Any], origin: Path) -> dict[str, str]:
    """Return the user's fields for the ExecCredential that a plugin prints."""
    import json

    owner = f"the credential plugin in {origin}"
    try:
        is_interactive = sys.stdin.isatty() and plugin.get("interactiveMode") != "Never"
        spec: dict[str, Any] = {"interactive": is_interactive}
        if plugin.get("provideClusterInfo"):
            ca = base64.b64encode(kubeconfig.read_ca(cluster, "the cluster", origin)).decode()
            spec["cluster"] = {"server": cluster.get("server"), "certificate-authority-data": ca}
        request = {"apiVersion": plugin["apiVersion"], "kind": "ExecCredential", "spec": spec}
        variables = {item["name"]: item["value"] for item in plugin.get("env") or ()}
        command = plugin["command"]
        output = subprocess.check_output(
            [
                origin.absolute().parent / command if os.sep in command else command,
                *(plugin.get("args") or ()),
            ],
            env={**os.environ, **variables, "KUBERNETES_EXEC_INFO": json.dumps(request)},
            stdin=None if is_interactive else subprocess.DEVNULL,
        )
        status = json.loads(output)["status"]
        if status.get("token"):
            return {"token": status["token"]}
        return {
            "client-certificate-data": base64.b64encode(
                status["clientCertificateData"].encode()
            ).decode(),
            "client-key-data": base64.b64encode(status["clientKeyData"].encode()).decode(),
        }
    except OSError as error:
        message = f"cannot run {plugin['command']}, {owner}: {error.strerror}"
    except subprocess.CalledProcessError as error:
        message = f"{owner} failed with exit code {error.returncode}"
    except (ValueError, KeyError, TypeError, AttributeError):
        message = f"{owner} needs an apiVersion and a command that prints an ExecCredential"
    raise ApiError(Reason.UNAUTHORIZED, message)
