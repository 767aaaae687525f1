"""Count the instructions of a pod start, a create, a read, a watch event, requests and a command.

It needs root and valgrind. The counts are those of the control node, HAProxy or the command in user
space, which runs about fifty times slower meanwhile. The control node and its hollow nodes run in
`lockstep`, so that the counts do not depend on the machine's speed or load.

`--against` runs this same file in the other commit, so use only helpers that the last release has.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
from collections.abc import Awaitable, Iterator, Sequence
from functools import partial
from http.client import HTTPResponse
from pathlib import Path

import orjson
import uvloop

from bench import cluster, density, gateway, gateway_objects, gateway_servers, https, rest
from bench.gateway_clients import ADDRESS, wait_for
from bench.https import Server, connected, request
from bench.lockstep import Lockstep
from bench.programs import enter_new_network_namespace, run_ip
from bench.results import emit
from holdfast.api import codec
from holdfast.api.local import gateway_files
from holdfast.system.packages import installed_programs

CONTROL_PARTS = ("pod", "create", "read", "watch")
GATEWAY_PARTS = {
    "gateway": "GET / HTTP/1.1\r\nHost: {}\r\nAccept-Encoding: identity\r\n\r\n",
    "post": "POST / HTTP/1.1\r\nHost: {}\r\nContent-Length: 1000\r\n\r\n" + "x" * 1000,
}
"""The request of each part, without its host."""
PARTS = (*CONTROL_PARTS, *GATEWAY_PARTS, "command")
NODES, WATCHERS, WATCHERS_AT_ONCE = 20, 200, 20
PODS, CREATES, READS, CHANGES = 400, 960, 3200, 200
"""Enough operations that the control node's periodic work is less than 0.5 % of each count.

Its checks of the machine take about 3 million instructions, and fall into a count by chance.
"""
REQUESTS = 1000
START_S = 4
"""The virtual time in which the control node, or the nodes, become ready."""
SETTLE_S = 2
"""The virtual time for work that follows an operation, such as Events and the change history."""
NO_STRING_INSTRUCTIONS = ":".join(
    f"glibc.cpu.x86_rep_{name}_threshold=0x7fffffff" for name in ("movsb", "stosb")
)
"""Callgrind counts such an instruction again for each byte, whereas a processor counts it once."""
VARIABLES = {"PYTHONHASHSEED": "0", "GLIBC_TUNABLES": NO_STRING_INSTRUCTIONS}
CALLGRIND = "valgrind", "--tool=callgrind", "-q", "--fair-sched=yes"


def emit_count(name: str, profile: Path, operations: int) -> None:
    """Print the count for one operation, from a profile of callgrind."""
    (total,) = re.findall(r"(?m)^totals: (\d+)", profile.read_text())
    emit(f"instructions.{name}", int(total) // operations, "instructions")


class Callgrind:
    """A program that runs under callgrind, which writes its profiles into `folder`."""

    def __init__(self, argv: Sequence[str], folder: Path, cwd: Path | None = None) -> None:
        self._folder = folder
        self.process = subprocess.Popen(
            [*CALLGRIND, "--instr-atstart=no", f"--callgrind-out-file={folder}/out", *argv],
            cwd=cwd,
            env=os.environ | VARIABLES,
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
        )

    def close(self) -> None:
        self.process.kill()
        self.process.communicate()

    def start(self) -> None:
        """Start counting from zero."""
        self._command("instrumentation", "on")
        self._command("zero")

    def report(self, name: str, operations: int) -> None:
        """Stop counting, and print the count for one operation."""
        self._command("dump")
        self._command("instrumentation", "off")
        (dump,) = self._folder.glob("out.*")
        emit_count(name, dump.replace(self._folder / f"{name}.callgrind"), operations)

    def _command(self, *words: str) -> None:
        subprocess.run(
            ["vgdb", f"--pid={self.process.pid}", *words], check=True, capture_output=True
        )


class CountedControlNode:
    """Counts the operations of a control node, each after a warm-up with the same load."""

    def __init__(self, callgrind: Callgrind, lockstep: Lockstep, server: Server) -> None:
        self._callgrind = callgrind
        self._lockstep = lockstep
        self._server = server
        self._resources = contextlib.AsyncExitStack()

    async def count(self, parts: Sequence[str], node_arguments: Sequence[str]) -> None:
        await self._lockstep.complete(self._wait_until_listening())
        await self._lockstep.advance(START_S)
        for name, part in (
            ("create", self._count_creates),
            ("watch", self._count_watches),
            ("read", self._count_reads),
            ("pod", partial(self._count_pods, node_arguments)),  # No turns can follow its nodes.
        ):
            if name in parts:
                async with self._resources:
                    await part()

    async def _wait_until_listening(self) -> None:
        while True:
            with contextlib.suppress(ConnectionRefusedError):
                socket.create_connection(("127.0.0.1", self._server.port)).close()
                return
            await asyncio.sleep(0)

    async def _connect(self, count: int) -> list[https.Connection]:
        opening = self._resources.enter_async_context(connected(self._server, count))
        return await self._lockstep.complete(opening)

    async def _measure(
        self, name: str, operations: int, warm_up: Awaitable[None], work: Awaitable[None]
    ) -> None:
        await self._lockstep.complete(warm_up)
        await self._lockstep.advance(SETTLE_S)
        self._callgrind.start()
        await self._lockstep.complete(work)
        await self._lockstep.advance(SETTLE_S)
        self._callgrind.report(name, operations)

    async def _count_creates(self) -> None:
        maps = (rest.config_map(f"map-{number}") for number in range(2 * CREATES))
        sent = [request("POST", rest.MAPS, body) for body in maps]
        send = partial(rest.send_all, await self._connect(rest.CONNECTIONS))
        await self._measure("create", CREATES, send(sent[:CREATES]), send(sent[CREATES:]))

    async def _count_reads(self) -> None:
        names = [f"read-{number}" for number in range(rest.CONNECTIONS)]
        pods = (codec.to_json_bytes(rest.gated_pod(name)) for name in names)
        send = partial(rest.send_all, await self._connect(rest.CONNECTIONS))
        await self._lockstep.complete(send(request("POST", rest.PODS_PATH, pod) for pod in pods))
        reads = [request("GET", f"{rest.PODS_PATH}/{name}") for name in names]
        await self._measure("read", READS, send(reads * 4), send(reads * (READS // len(reads))))

    async def _count_watches(self) -> None:
        complete, (writer,) = self._lockstep.complete, await self._connect(1)
        await complete(writer.send(request("POST", rest.MAPS, rest.config_map("watched"))))
        watch = request("GET", f"{rest.MAPS}?watch=1&fieldSelector=metadata.name%3Dwatched")
        events: asyncio.Queue[bytes] = asyncio.Queue()
        for _ in range(WATCHERS // WATCHERS_AT_ONCE):
            for watcher in await self._connect(WATCHERS_AT_ONCE):
                watcher.send(watch, https.lines(events.put_nowait))
            await complete(asyncio.gather(*(events.get() for _ in range(WATCHERS_AT_ONCE))))

        async def change(prefix: str) -> None:
            for number in range(CHANGES):
                body = rest.config_map("watched", change=f"{prefix}{number}")
                await writer.send(request("PUT", f"{rest.MAPS}/watched", body))
                for _ in range(WATCHERS):
                    await events.get()

        await self._measure("watch", CHANGES * WATCHERS, change("a"), change("b"))

    async def _count_pods(self, node_arguments: Sequence[str]) -> None:
        argv = self._lockstep.command("holdfast.node", node_arguments)
        self._lockstep.processes.append(self._resources.enter_context(_running(argv)))
        await self._lockstep.advance(START_S)
        writer, watcher = await self._connect(2)
        events: asyncio.Queue[bytes] = asyncio.Queue()
        watcher.send(request("GET", f"{rest.PODS_PATH}?watch=1"), https.lines(events.put_nowait))
        body = codec.to_json_bytes(density.deployment(0))
        await self._lockstep.complete(writer.send(request("POST", rest.DEPLOYMENTS, body)))
        running: set[str] = set()

        async def scale(replicas: int) -> None:
            patch = orjson.dumps({"spec": {"replicas": replicas}})
            await writer.send(request("PATCH", f"{rest.DEPLOYMENTS}/density", patch))
            while len(running) < replicas:
                pod = orjson.loads(await events.get())["object"]
                if pod["status"]["phase"] == "Running":
                    running.add(pod["metadata"]["name"])

        await self._measure("pod", PODS, scale(2 * NODES), scale(2 * NODES + PODS))


@contextlib.contextmanager
def _running(argv: Sequence[str]) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.kill()


def count_control_node(parts: Sequence[str], folder: Path) -> None:
    """Create a cluster at full speed, and restart its control node under callgrind."""
    os.environ["HOLDFAST_API_WORKERS"] = "0"  # Their work would not be counted.
    with cluster.hollow(NODES) as local:
        server = Server(*rest.admin(local.kubeconfig), local.process("control"))
        control_arguments, node_arguments = (
            [*local.process(program).cmdline()[3:], "--log-level=error"]
            for program in ("control", "node")
        )
        down = sys.executable, "-m", "holdfast.cli.main", "down", f"--data-dir={local.data_dir}"
        subprocess.run(down, check=True, stdout=sys.stderr)
        lockstep = Lockstep()
        argv = lockstep.command("holdfast.control", control_arguments)
        argv.append("--node-monitor-grace-period=3600")
        with contextlib.closing(Callgrind(argv, folder)) as control:
            lockstep.processes.append(control.process)
            uvloop.run(CountedControlNode(control, lockstep, server).count(parts, node_arguments))


def count_command(folder: Path) -> None:
    """Count `holdfast get nodes` from its start to its exit, with its caches filled."""
    profile = folder / "command.callgrind"
    variables = os.environ | VARIABLES | {"PYTHONDONTWRITEBYTECODE": ""}
    with cluster.hollow(1) as local:
        argv = sys.executable, "-m", "holdfast.cli.main", "get", "nodes"
        for prefix in ((), (*CALLGRIND, f"--callgrind-out-file={profile}")):
            command = *prefix, *argv, f"--kubeconfig={local.kubeconfig}"
            subprocess.run(command, env=variables, check=True, stdout=subprocess.DEVNULL)
    emit_count("command", profile, 1)


async def count_gateway(parts: Sequence[str], scratch: Path, folder: Path) -> None:
    """Have the gateway write HAProxy's files, and run that under callgrind without its agent."""
    async with gateway.running_gateway(scratch) as rig, gateway_servers.backend(scratch, 1):
        await rig.create_backend("site")
        await rig.create(gateway.HTTP_ROUTES, gateway_objects.http_route("site"))
        port, host = await rig.node_port(80), gateway_objects.host("site")
        await wait_for(port, host)
        await rig.patch(gateway.GATEWAYS, gateway_objects.gateway(80, 8000))  # causes a reload
        await wait_for(await rig.node_port(8000), host)
        rig.agent.suspend()
        for process in rig.processes()[1:]:
            process.kill()
        directory = rig.directory / gateway_files.DATA_PLANE
        config = directory / "haproxy.cfg"  # Callgrind could not write as another user.
        text = re.sub(r"(?m)^ +[ug]id \d+$", "    no strict-limits", config.read_text())
        # Otherwise the machine's speed would decide whether POSTs share connections.
        config.write_text(re.sub(r"(acl is_frequent) .*", r"\1 always_true", text))

        async def discard(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with contextlib.closing(writer):
                while await reader.read(1 << 20):
                    continue

        # The option is valgrind's, because a script starts the included HAProxy.
        argv = "--trace-children=yes", installed_programs.find_haproxy(), "-q", "-f", config.name
        async with await asyncio.start_unix_server(discard, directory / "requests.sock"):
            with contextlib.closing(Callgrind(argv, folder, directory)) as haproxy:
                await wait_for(port, host)
                for name in filter(parts.__contains__, GATEWAY_PARTS):
                    await asyncio.to_thread(_count_requests, haproxy, name, port, host)


def _count_requests(haproxy: Callgrind, name: str, port: int, host: str) -> None:
    """Send one request at a time, because the machine's speed would decide the size of batches."""
    sent = GATEWAY_PARTS[name].format(host).encode()
    with socket.create_connection((ADDRESS, port), timeout=60) as connection:
        for number in range(-REQUESTS // 10, REQUESTS):
            if number == 0:
                haproxy.start()
            connection.sendall(sent)  # In one packet, so that HAProxy reads it at once.
            with HTTPResponse(connection) as response:
                response.begin()
                response.read()
            if response.status != 200:
                raise SystemExit(f"the gateway responded with status {response.status}")
        haproxy.report(name, REQUESTS)


def main() -> None:
    parser = argparse.ArgumentParser("bin/bench instructions --", description=__doc__)
    parser.add_argument("--only", action="append", choices=PARTS, help="may be repeated")
    parser.add_argument("--profiles", type=Path, metavar="DIR", help="keep callgrind's files here")
    options = parser.parse_args()
    if not shutil.which("valgrind"):
        raise SystemExit("this benchmark needs the Debian package valgrind")
    enter_new_network_namespace()
    run_ip("link set lo up", *(f"address add {ip}/32 dev lo" for ip in gateway_servers.BACKENDS))
    with tempfile.TemporaryDirectory(prefix="hf-bench-") as scratch:
        parts, folder = options.only or PARTS, Path(options.profiles or scratch).resolve()
        folder.mkdir(exist_ok=True)
        if set(parts) & set(CONTROL_PARTS):
            count_control_node(parts, folder)
        if "command" in parts:
            count_command(folder)
        if set(parts) & set(GATEWAY_PARTS):
            uvloop.run(count_gateway(parts, Path(scratch), folder))


if __name__ == "__main__":
    main()
