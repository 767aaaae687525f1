"""Changes a running HAProxy worker, and reads its counters, through its admin socket."""

from __future__ import annotations

import itertools
import re
from collections import Counter
from typing import TYPE_CHECKING
from urllib.parse import unquote

from holdfast.gateway.haproxy.directory import (
    COMMAND_BYTES_MAX,
    HaproxyError,
    send_command,
    send_commands,
)
from holdfast.gateway.haproxy.pool import COMPRESSING, HTTP, REUSE_OPTIONS, VERIFIER
from holdfast.gateway.haproxy.stages.router import SHORTCUTS_FILE

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

    from holdfast.gateway.haproxy.pool import PoolServer
    from holdfast.gateway.haproxy.table import ProxyChange

IN_FLIGHT_COMMANDS = ("show table in_flight data.conn_cur gt 0", "show sess")
_CLEAR_SHORTCUTS = ("holdfast suspend", f"clear map {SHORTCUTS_FILE}", "holdfast resume")
_CHUNK_BYTES = COMMAND_BYTES_MAX - 100
_HTTP_STREAM = re.compile(
    r"^(\w+): \S+ \S+ fe=(?!subrequests)\S+ be=[hz]\d+ srv=(\w+) .*?epoch=(\w+) "
    r".*? rp\[f=\w+,i=\d+,an=([0-9a-f]+)h",
    re.MULTILINE,
)
_SERVER_PATH = re.compile(rf"^((?:[htz]\d+|{VERIFIER})/\w+) ", re.MULTILINE)
_ENABLED_SERVER = re.compile(r"^\d+ (\S+) \d+ (\S+) \S+ \d+ [04] ", re.MULTILINE)
"""A line of `show servers state`. The admin state 4 only says that the server began as disabled."""
_AN_RES_WAIT_HTTP = 0x00400000
"""HAProxy's analyzer that runs from the connection to a server until its response headers."""
_DELETIONS_MAX = 100
"""How many servers one call tries to delete. Each attempt pauses all of HAProxy's threads."""


class ProxyWorker:
    """The worker that accepts connections. All methods raise HaproxyError."""

    def __init__(self, admin: Path) -> None:
        self.admin = admin
        self.rejected: list[str] = []
        """The keys of the routes with a regular expression that PCRE2 rejects."""
        self.is_stamped = False
        """Whether this agent has applied a change, so that `rejected` is known."""
        self._stamp = 0
        self._draining: dict[str, None] = {}
        """The paths of the disabled servers, which can be deleted once they have no connections."""
        self._reuse_options: dict[str, str] = {}

    async def generation(self) -> int:
        """Return the generation of the last change that was applied completely."""
        response = await send_command(self.admin, "holdfast generation")
        if not (number := re.match(r"generation (\d+)", response)):
            raise HaproxyError(f"HAProxy's router does not respond: {response[:200]!r}")
        return int(number[1])

    async def slots(self) -> dict[str, str]:
        """Return the slots by backend key."""
        response = await send_command(self.admin, "holdfast slots")
        return {unquote(key): slot for slot, key in re.findall(r"(\S+) (\S+)", response)}

    async def find_draining(self) -> None:
        """Take all servers of an adopted worker as disabled, until `keep` names the others."""
        response = await send_command(self.admin, "show servers conn")
        self._draining = dict.fromkeys(_SERVER_PATH.findall(response))

    def draining_slots(self) -> set[str]:
        """Return the slots that have disabled servers."""
        backends = {path.partition("/")[0] for path in self._draining} - {VERIFIER}
        return {name.replace(COMPRESSING, HTTP) for name in backends}

    def keep(self, servers: Iterable[PoolServer]) -> None:
        """Note the servers of an adopted worker that are in use."""
        for server in servers:
            self._draining.pop(server.path, None)

    async def apply(self, change: ProxyChange, generation: int) -> None:
        """Apply a change. After an error, the worker's state is unknown."""
        commands = []
        new_servers = 0
        for server in change.added_servers:
            if server.path in self._draining:
                del self._draining[server.path]
            else:
                options = await self._expand(server.options)
                commands.append(f"add server {server.path} {server.address}{options}")
                new_servers += 1
            commands.append(f"enable server {server.path}")
        text = "".join(change.records)
        starts = range(0, len(text), _CHUNK_BYTES)
        commands += (f"holdfast stage {text[start : start + _CHUNK_BYTES]}" for start in starts)
        commands.append("holdfast commit")
        if change.outdates_shortcuts:
            commands += _CLEAR_SHORTCUTS
        for server in change.removed_servers:
            commands.append(f"disable server {server.path}")
            self._draining[server.path] = None
        commands.append(f"holdfast stamp {generation}")
        response = await send_commands(self.admin, commands)
        if response.count("New server registered") != new_servers or "stamped " not in response:
            raise HaproxyError(f"HAProxy did not apply a change: {response.strip()[:300]!r}")
        self.is_stamped, self._stamp = True, generation
        self.rejected = [unquote(key) for key in re.findall(r"\nrejected (\S+)", response)]

    async def find_difference(self, servers: Iterable[PoolServer]) -> str:
        """Return what the worker has lost since the last `apply`, or "". It needs `servers`."""
        if await self.generation() != self._stamp:
            return "it has another version of the routing table"
        response = await send_command(self.admin, "show servers state")
        enabled = set(map("/".join, _ENABLED_SERVER.findall(response)))
        lost = next((server for server in servers if server.path not in enabled), None)
        return f"its server for {lost.address} is missing or disabled" if lost else ""

    async def _expand(self, options: str) -> str:
        """Replace the variables in a server's options, which admin commands do not do."""
        for name, reference in REUSE_OPTIONS.items():
            if reference in options and not self._reuse_options.get(name):
                response = await send_command(self.admin, f"show env {name}")
                self._reuse_options[name] = response.partition("=")[2].strip()
            options = options.replace(reference, self._reuse_options.get(name, ""))
        return options

    async def clear_shortcuts(self) -> None:
        """Make room for the shortcuts of current traffic. shortcuts.lua describes them."""
        await send_commands(self.admin, _CLEAR_SHORTCUTS)

    async def delete_drained(self) -> None:
        """Delete some of the disabled servers that have no connections or requests left.

        HAProxy 2.6 checks only for connections. It would free the server of a request that waits
        for a retry, or whose client is still reading the response.
        """
        if not self._draining:
            return
        streams = await send_command(self.admin, "show sess")
        in_use = set(map("/".join, re.findall(r" be=(\w+) srv=(\w+)", streams)))
        unused = (path for path in self._draining if path not in in_use)
        for path in list(itertools.islice(unused, _DELETIONS_MAX)):
            response = await send_command(self.admin, f"del server {path}")
            del self._draining[path]
            if "Server deleted" not in response and "No such" not in response:
                self._draining[path] = None

    async def held(self) -> dict[str, int]:
        """Return the number of waiting requests by backend key."""
        response = await send_command(self.admin, "holdfast held")
        return {unquote(key): int(count) for key, count in re.findall(r"(\S+) (\d+)", response)}

    async def redirect_loops(self) -> dict[str, str]:
        """Return `GatewayReport.redirect_loops`."""
        response = await send_command(self.admin, "holdfast loops")
        return {unquote(key): address for key, address in re.findall(r"(\S+) (\S+)", response)}


def parse_waiting(response: str) -> dict[str, str]:
    """Return the server of each request that awaits response headers, from `IN_FLIGHT_COMMANDS`.

    HAProxy reuses a stream's address, but each `show sess` starts a new epoch.
    """
    return {
        f"{address}/{epoch}": server
        for address, server, epoch, analyzers in _HTTP_STREAM.findall(response)
        if int(analyzers, 16) & _AN_RES_WAIT_HTTP
    }


def parse_in_flight(response: str) -> tuple[Counter[str], Counter[str]]:
    """Return the requests by target token and by server name, from `IN_FLIGHT_COMMANDS`."""
    by_target: Counter[str] = Counter()
    for token, count in re.findall(r" key=(\w+) .* conn_cur=(\d+)", response):
        by_target[token] += int(count)
    return by_target, Counter(re.findall(r" fe=(?!subrequests)\S+ be=[htz]\d+ srv=(\w+)", response))
