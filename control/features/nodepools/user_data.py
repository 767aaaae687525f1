"""Writes the cloud-init data of a new machine. It is a shell script, so SSH can run it too.

The machine downloads the package from a URL, because a control node keeps one only after an
upgrade, and may have another architecture.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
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
{script}{network}{installation}retry join_cluster
"""
# The interpreter is called by name, because /tmp may be mounted with noexec.
_INTERPRETED = """\
script=$(mktemp)
trap 'rm -f "$script"' EXIT
printf %s {script} >"$script"
{interpreter} "$script" </dev/null
"""
# A machine that joined before its private interface was up would keep its public address.
_NETWORK = """\
has_private_networks() {{
    pattern=' (en|eth)[^ ]* +inet (10|172[.](1[6-9]|2[0-9]|3[01])|192[.]168)[.]'
    [ "$(ip -4 -oneline address show | grep -cE "$pattern")" -ge {count} ] && return
    echo "waiting for an address in each private network" >&2
    return 1
}}
retry has_private_networks
"""
# The recommendations of wireguard-tools include a kernel, so the useful ones are named instead.
_INSTALLATION = """\
install_package() {{
    apt-get install --yes --no-install-recommends --no-remove -o DPkg::Lock::Timeout=60 "$1"
}}
package=$(mktemp -d)/holdfast.deb
retry /usr/lib/apt/apt-helper download-file {url} "$package" SHA256:{checksum}
retry apt-get update
retry install_package "$package"
rm -r "${{package%/*}}"
for recommended in haproxy nftables; do
    install_package "$recommended" </dev/null || echo "continuing without $recommended" >&2
done
"""
_SHEBANG = re.compile(r"#![ \t]*(/\S+)([ \t][^\r\n]*)?$", re.MULTILINE)
_CLOUD_INIT = re.compile(
    r"\s*(#cloud-config|#part-handler|#include(-once)?\s+https?:"
    r"|## *template: *jinja|Content-Type:)",
    re.IGNORECASE,
)


def script_rule(script: str) -> str:
    """Return why a machine cannot run a pool's script, or ""."""
    if _CLOUD_INIT.match(script):
        return "must be a script, not #cloud-config or another format of cloud-init"
    if script.startswith("#!") and not _SHEBANG.match(script):
        return "must have an absolute path and a Unix line ending after #!"
    return ""


def render(
    bootstrap: NodeBootstrap,
    name: str,
    token: str,
    addresses: Sequence[str],
    *,
    private_networks: int = 0,
) -> str:
    """Return the script with which a machine joins as `name`, through any of the control nodes.

    The machine joins only once it has addresses in that many `private_networks`.
    """
    settings = (f"--set={key}={value}" for key, value in sorted(bootstrap.settings.items()))
    url, checksum = shlex.quote(bootstrap.packageURL), shlex.quote(bootstrap.packageSHA256)
    return _SCRIPT.format(
        addresses=shlex.join(addresses),
        token=shlex.quote(token),
        flags=shlex.join([f"--name={name}", *settings]),
        script=_commands_for(bootstrap.script),
        network=_NETWORK.format(count=private_networks) if private_networks else "",
        installation=bootstrap.packageURL and _INSTALLATION.format(url=url, checksum=checksum),
    )


def _commands_for(script: str) -> str:
    """Return the lines that run a script. As in Linux, an interpreter gets at most one option."""
    match = _SHEBANG.match(script)
    words = [word.strip() for word in match.groups("") if word.strip()] if match else []
    if words in ([], ["/bin/sh"]):
        return f"sh -ec {shlex.quote(script)} </dev/null\n"
    return _INTERPRETED.format(script=shlex.quote(script), interpreter=shlex.join(words))
