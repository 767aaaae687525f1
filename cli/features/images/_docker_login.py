"""Stores a token where `docker login` would.

That command has the daemon try the token, which fails until the user has given it the cluster's CA.
"""

from __future__ import annotations

import base64
import json
import os
import subprocess
from pathlib import Path

from holdfast.api.errors import ApiError, Reason
from holdfast.system.files import atomic_files


def daemon_directory(program: str) -> str:
    """Return where the Linux daemon of this client looks for `certs.d`."""
    return "/var/snap/docker/current/etc/docker/" if _is_snap(program) else "/etc/docker/"


def store_token(program: str, host: str, token: str) -> None:
    """Give a token to Docker's credential helper, or else to its settings. Raises ApiError."""
    home = Path.home() / ("snap/docker/current" if _is_snap(program) else "")
    if not home.exists():  # A snap's home appears when it first runs.
        subprocess.run([program, "--version"], stdout=subprocess.DEVNULL, check=False)
    path = Path(os.environ.get("DOCKER_CONFIG") or home / ".docker", "config.json").resolve()
    try:
        settings = json.loads((path.read_bytes().strip() if path.exists() else b"") or b"{}")
        helper = (settings.get("credHelpers") or {}).get(host, settings.get("credsStore"))
        entry = {} if helper else {"auth": base64.b64encode(f"token:{token}".encode()).decode()}
        settings["auths"] = (settings.get("auths") or {}) | {host: entry}
    except (ValueError, TypeError, AttributeError):
        message = f"{path} is not a valid configuration of Docker: correct or remove it"
        raise ApiError(Reason.BAD_REQUEST, message) from None
    if helper:
        argv = f"docker-credential-{helper}", "store"
        record = json.dumps({"ServerURL": host, "Username": "token", "Secret": token})
        try:
            subprocess.run(argv, input=record.encode(), check=True)
        except (OSError, subprocess.CalledProcessError):
            message = f"{argv[0]}, which {path} names, is missing or has not stored the token"
            raise ApiError(Reason.BAD_REQUEST, message) from None
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    data = json.dumps(settings, indent="\t").encode()
    atomic_files.write(path, data, atomic_files.Durability.NEW)


def _is_snap(program: str) -> bool:
    return Path(program).resolve().name == "snap"
