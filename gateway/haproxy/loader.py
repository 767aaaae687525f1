"""Gives HAProxy a whole routing table, by a start or a reload, and remembers what it runs."""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
import socket
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from holdfast.gateway.haproxy import config, process, trust
from holdfast.gateway.haproxy.config import FrontendPort
from holdfast.gateway.haproxy.directory import HaproxyError, write_private
from holdfast.gateway.haproxy.stages.router import SHORTCUTS_FILE
from holdfast.gateway.haproxy.targets import digest
from holdfast.gateway.haproxy.trust_store import TrustStore

if TYPE_CHECKING:
    from collections.abc import Iterable

    from holdfast.gateway.haproxy.certificate_store import CertificateStore
    from holdfast.gateway.haproxy.table import ProxyTable

_BOUND = re.compile(r"(?:^ +bind |,)unix@([^\s,]+)", re.MULTILINE)
_LAYOUT_FILE = "layout.json"
_TRACE_RATIO_FILE = "trace-ratio"
"""Exists while the worker traces requests, so that the next agent adopts it without a reload."""


class ProxyLayout(NamedTuple):
    """What only a reload can change."""

    code: str
    """A digest of the router and the configuration's template, and the optional parts in use."""
    frontends: frozenset[FrontendPort]
    sizes: dict[str, int]

    @property
    def tls_ports(self) -> set[int]:
        """Return the ports that have certificates."""
        return {frontend.port for frontend in self.frontends if frontend.tls}

    def terminators(self, table: ProxyTable) -> set[int]:
        """Return the terminators of these ports, as trust.py defines them."""
        ports, numbers = self.tls_ports, dict(table.features.terminators)
        return ports | {number for number in numbers if trust.port_of(number) in ports}


class ProxyLoader:
    """Writes HAProxy's files, and starts or reloads it."""

    def __init__(self, directory: Path, executable: str) -> None:
        self._directory = directory
        self._executable = executable
        self._host = process.inspect_host()
        self._router = {
            path.name: path.read_text() for path in sorted(Path(__file__).parent.glob("lua/*.lua"))
        }
        samples = [FrontendPort(port, port, tls=port == 2) for port in (1, 2, 3)]
        features = config.ProxyFeatures(
            trusts_proxies=True,
            accepts_proxy_protocol=True,
            tcp_ports=[3],
            terminators=[(trust.terminator(2, "1"), "")],
            files=[trust.SYSTEM_CAS],
        )
        templates = [
            render(self._host, 0, samples, {"h": 1, "t": 1}, ())
            for render in (config.render, features.render)
        ]
        self._code = digest(*templates, *self._router.values())
        self._load = 0
        self._sockets: list[str] = []  # the files at which the running worker listens
        self.trust = TrustStore(directory, executable)
        self.trace_ratio: float | None = None
        self.layout: ProxyLayout | None = None
        """The layout of the running worker, or None if there is none."""
        self.port_problems: list[str] = []

    @property
    def admin(self) -> Path:
        """Return the admin socket of the running worker."""
        return self._directory / config.admin_socket(self._load)

    def has_lost_socket(self) -> bool:
        """Return whether a socket's file was deleted. A reload would not create it again."""
        names = (process.MASTER_SOCKET, *self._sockets)
        return not all((self._directory / name).exists() for name in names)

    def _find_sockets(self) -> bool:
        """Read the sockets from the configuration, and return whether it is the worker's."""
        path = self._directory / process.CONFIG_FILE
        text = path.read_text(errors="replace") if path.exists() else ""
        is_loaded = self.admin.name in text
        self._sockets = _BOUND.findall(text) if is_loaded else []
        return is_loaded

    def prepare(self) -> None:
        """Create the directory, which only the workers may enter, and find a running HAProxy."""
        self._directory.mkdir(parents=True, exist_ok=True)
        if self._host.account:
            os.chown(self._directory, -1, self._host.account[1])
        self._directory.chmod(0o710 if self._host.account else 0o700)
        with contextlib.suppress(FileNotFoundError, ValueError):
            self.trace_ratio = float((self._directory / _TRACE_RATIO_FILE).read_text())
        with contextlib.suppress(FileNotFoundError, ValueError, TypeError):
            self._load, code, ports, sizes = json.loads(
                (self._directory / _LAYOUT_FILE).read_text()
            )
            if process.master_pid(self._directory):
                frontends = frozenset(FrontendPort(*port) for port in ports)
                self.layout = ProxyLayout(code if self._find_sockets() else "", frontends, sizes)

    def wanted_layout(self, table: ProxyTable) -> ProxyLayout:
        """Return the layout for a table, without the ports that something else has bound."""
        frontends = self._bindable(table.frontends.values())
        code = self._code if self.trace_ratio is None else f"{self._code} {self.trace_ratio}"
        if table.header_bytes:
            code += f" headers={table.header_bytes}"
        code += f" {table.features.digest}"
        return ProxyLayout(code, frontends, dict(table.pool.sizes))

    async def load(
        self, layout: ProxyLayout, table: ProxyTable, certificates: CertificateStore
    ) -> None:
        """Start a worker that has a table. Raises HaproxyError or OSError."""
        load = self._load + 1
        while (self._directory / config.admin_socket(load)).exists():
            load += 1  # An agent was stopped during a reload.
        (self._directory / "lua").mkdir(mode=0o700, exist_ok=True)
        files = {f"lua/{name}": text for name, text in self._router.items()}
        files["table.data"] = "\n".join(table.records.values())
        files[SHORTCUTS_FILE] = ""
        files[process.CONFIG_FILE] = table.features.render(
            self._host,
            load,
            layout.frontends,
            layout.sizes,
            table.all_servers(),
            self.trace_ratio,
            table.header_bytes,
        )
        if self.trace_ratio is None:
            (self._directory / _TRACE_RATIO_FILE).unlink(missing_ok=True)
        else:
            files[_TRACE_RATIO_FILE] = str(self.trace_ratio)
        for name, text in files.items():
            write_private(self._directory / name, text.encode())
        self.trust.replace(table.features.files)
        certificates.write_lists(layout.terminators(table))
        try:
            await self._start_or_reload()
        except HaproxyError as error:
            if "certificates/" not in str(error) and ".pem" not in str(error):
                raise
            # A file was damaged, or an upgraded OpenSSL rejects what the old one accepted.
            shutil.rmtree(self._directory / "certificates")
            certificates.write_lists(layout.terminators(table))
            await self._start_or_reload()
        self._load, self.layout = load, layout
        self._find_sockets()
        saved = [load, layout.code, sorted(layout.frontends), layout.sizes]
        write_private(self._directory / _LAYOUT_FILE, json.dumps(saved).encode())
        self._remove_unused_files(layout, table)

    async def _start_or_reload(self) -> None:
        if process.master_pid(self._directory) and not self.has_lost_socket():
            await process.reload(self._directory, self._executable)
        else:
            self.layout = None
            await process.start(self._directory, self._executable)

    def _bindable(self, frontends: Iterable[FrontendPort]) -> frozenset[FrontendPort]:
        ours = {frontend.port for frontend in self.layout.frontends} if self.layout else set()
        by_port = {frontend.port: frontend for frontend in frontends}
        self.port_problems = []
        for port in sorted(by_port.keys() - ours):
            error = process.bind_error(socket.AF_INET, port)
            if self._host.has_ipv6:
                error = error or process.bind_error(socket.AF_INET6, port)
            if error:
                self.port_problems.append(f"cannot listen on port {port}: {error}")
                del by_port[port]
        return frozenset(by_port.values())

    def _remove_unused_files(self, layout: ProxyLayout, table: ProxyTable) -> None:
        """Remove the sockets of replaced workers, and the files of removed frontends."""
        ports = {str(frontend.port) for frontend in layout.frontends}
        ports.update(map(str, layout.terminators(table)))
        for path in self._directory.iterdir():
            number = "".join(filter(str.isdigit, path.name))
            is_used = path == self.admin if path.name.startswith("admin") else number in ports
            if number and path.suffix in (".sock", ".list", ".pem") and not is_used:
                path.unlink()
