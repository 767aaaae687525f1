"""Writes the cloud-init data of a new machine. It is a shell script, so SSH can run it too.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.api.nodepools.v1.nodepools_pb2 import NodeBootstrap

# printf is built into the shell, so the token is in no process's arguments.
_SCRIPT = """\
#!/bin/sh
set -eu
export DEBIAN_FRONTEND=noninteractive
retry() {{
    for _ in $(seq 30); do
        "$@" </dev/null && return
        sleep 10
    done
    return 1
}}
join_cluster() {{
    for address in {addresses}; do
        printf '%s@%s' {token} "$address" | holdfast join --token-file - {flags} && return
    done
    return 1
}}
sh -ec {script} </dev/null
{installation}retry join_cluster
"""
_INSTALLATION = """\
package=$(mktemp -d)/holdfast.deb
retry /usr/lib/apt/apt-helper download-file {url} "$package" SHA256:{checksum}
retry apt-get update
retry apt-get install --yes "$package"
rm -r "${{package%/*}}"
"""


def render(bootstrap: NodeBootstrap, name: str, token: str, addresses: Sequence[str]) -> str:
    """Return the script with which a machine joins as `name`, through any of the control nodes."""
    settings = (f"--set={key}={value}" for key, value in sorted(bootstrap.settings.items()))
    url, checksum = shlex.quote(bootstrap.packageURL), shlex.quote(bootstrap.packageSHA256)
    return _SCRIPT.format(
        addresses=shlex.join(addresses),
        token=shlex.quote(token),
        flags=shlex.join([f"--name={name}", *settings]),
        script=shlex.quote(bootstrap.script),
        installation=bootstrap.packageURL and _INSTALLATION.format(url=url, checksum=checksum),
    )
