"""Count the instructions of a pod start, a create, a watch delivery and a gateway request.

It needs root and valgrind. The counts are those of the control node or of HAProxy in user space,
which runs about fifty times slower meanwhile. Its timers count too, so use an idle machine.

`--against` runs this same file in the other commit, so use only helpers that 5717ef38 has.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

import orjson
import uvloop

from bench import cluster, density, gateway, gateway_objects, gateway_servers, https, rest
from bench.gateway_clients import run_wrk, wait_for
from bench.https import Server, connected, request
from bench.peers.control_planes import call
from bench.programs import enter_new_network_namespace, run_ip
from bench.results import emit
from holdfast.api import gateway_files, installed_programs, kubeconfig
from holdfast.api.client import Client

PARTS = ("pod", "create", "watch", "gateway")
NODES, PODS, CREATES, WATCHERS, CHANGES = 20, 400, 960, 200, 20
START_S = 600
CONTROL_NODE = """
import runpy, sys
sys.argv[0] = "holdfast"
from holdfast.control.loop_lag import LoopLag
LoopLag.start = lambda _: None
runpy.run_module("holdfast.control", run_name="__main__")
"""
"""Under callgrind every step is a stall, and reporting those would be a sixth of the count.

A program with another name would get the wrappers that accept the arguments of earlier releases.
"""
NO_STRING_INSTRUCTIONS = ":".join(
    f"glibc.cpu.x86_rep_{name}_threshold=0x7fffffff" for name in ("movsb", "stosb")
)
"""Callgrind counts such an instruction again for each byte, whereas a processor counts it once."""


class Callgrind:
    """A program that runs under callgrind, which writes its profiles into `folder`."""

    def __init__(self, argv: Sequence[str], folder: Path, cwd: Path | None = None) -> None:
        self._folder = folder
        options = "--tool=callgrind", "-q", "--instr-atstart=no", "--fair-sched=yes"
        self.process = subprocess.Popen(
            ["valgrind", *options, f"--callgrind-out-file={folder}/out", *argv],
            cwd=cwd,
            env={**os.environ, "PYTHONHASHSEED": "0", "GLIBC_TUNABLES": NO_STRING_INSTRUCTIONS},
            stdout=subprocess.DEVNULL,
        )

    def close(self) -> None:
        self.process.kill()
        self.process.wait()

    def start(self) -> None:
        """Start counting from zero."""
        self._command("instrumentation", "on")
        self._command("zero")

    def report(self, name: str, operations: int) -> None:
        """Stop counting, and print the count for one operation."""
        self._command("dump")
        self._command("instrumentation", "off")
        (dump,) = self._folder.glob("out.*")
        profile = dump.replace(self._folder / f"{name}.callgrind").read_text()
        (total,) = re.findall(r"(?m)^totals: (\d+)", profile)
        emit(f"instructions.{name}", int(total) // operations, "instructions")

    def _command(self, *words: str) -> None:
        subprocess.run(
            ["vgdb", f"--pid={self.process.pid}", *words], check=True, capture_output=True
        )


async def count_creates(control: Callgrind, server: Server) -> None:
    sent = [request("POST", rest.MAPS, rest.config_map(f"map-{n}")) for n in range(2 * CREATES)]
    async with connected(server, rest.CONNECTIONS) as connections:
        await rest.send_all(connections, sent[:CREATES])
        control.start()
        await rest.send_all(connections, sent[CREATES:])
        control.report("create", CREATES)


async def count_watches(control: Callgrind, server: Server) -> None:
    call(server, "POST", rest.MAPS, rest.config_map("watched"))
    watch = request("GET", f"{rest.MAPS}?watch=1&fieldSelector=metadata.name%3Dwatched")
    events: asyncio.Queue[bytes] = asyncio.Queue()
    async with contextlib.AsyncExitStack() as stack:
        for _ in range(WATCHERS):
            (watcher,) = await stack.enter_async_context(connected(server, 1))
            watcher.send(watch, https.lines(events.put_nowait))
            await events.get()
        (writer,) = await stack.enter_async_context(connected(server, 1))
        for number in range(-CHANGES, CHANGES):
            if number == 0:
                control.start()
            body = rest.config_map("watched", change=str(number))
            await writer.send(request("PUT", f"{rest.MAPS}/watched", body))
            for _ in range(WATCHERS):
                await events.get()
        control.report("watch", CHANGES * WATCHERS)


async def count_pods(control: Callgrind, config: Path) -> None:
    async with Client.connect(kubeconfig.load((config,))) as client:
        await client.create("deployments.apps", density.deployment(2 * NODES), "default")
        await density.await_running(client, 2 * NODES)
        await asyncio.sleep(5)
        control.start()
        patch = orjson.dumps({"spec": {"replicas": 2 * NODES + PODS}})
        await client.patch("deployments.apps", "density", "default", "merge", patch)
        await density.await_running(client, 2 * NODES + PODS)
        control.report("pod", PODS)


@contextlib.contextmanager
def _running(argv: Sequence[str]) -> Iterator[None]:
    with subprocess.Popen(argv, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.kill()


def count_control_node(parts: Sequence[str], folder: Path) -> None:
    """Create a cluster at full speed, and restart its control node under callgrind."""
    with cluster.hollow(NODES) as local:
        server = Server(*rest.admin(local.kubeconfig), local.process("control"))
        argv, nodes = server.process.cmdline(), local.process("node").cmdline()
        down = sys.executable, "-m", "holdfast.cli.main", "down", f"--data-dir={local.data_dir}"
        subprocess.run(down, check=True, stdout=sys.stderr)
        argv[1:3] = "-c", CONTROL_NODE
        argv += ["--log-level=error", "--node-monitor-grace-period=3600"]
        with contextlib.closing(Callgrind(argv, folder)) as control:
            for _ in range(START_S):
                time.sleep(1)
                if control.process.poll() is not None:
                    raise SystemExit("the control node has exited")
                with contextlib.suppress(LookupError):
                    if local.metrics()["holdfast_leads"][""]:
                        break
            if "create" in parts:
                uvloop.run(count_creates(control, server))
            if "watch" in parts:
                uvloop.run(count_watches(control, server))
            if "pod" in parts:
                with _running(nodes):
                    uvloop.run(count_pods(control, local.kubeconfig))


async def count_gateway(scratch: Path, folder: Path) -> None:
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
        config.write_text(re.sub(r"(?m)^ +[ug]id \d+$", "    no strict-limits", config.read_text()))

        async def discard(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with contextlib.closing(writer):
                while await reader.read(1 << 20):
                    continue

        # The option is valgrind's, because a script starts the included HAProxy.
        argv = "--trace-children=yes", installed_programs.find_haproxy(), "-q", "-f", config.name
        async with await asyncio.start_unix_server(discard, directory / "requests.sock"):
            with contextlib.closing(Callgrind(argv, folder, directory)) as haproxy:
                await wait_for(port, host)
                haproxy.start()
                requests, _ = await asyncio.to_thread(run_wrk, port, host, 15)
                haproxy.report("gateway", requests)


def main() -> None:
    parser = argparse.ArgumentParser("bin/bench instructions --", description=__doc__)
    parser.add_argument("--only", action="append", choices=PARTS, help="may be repeated")
    parser.add_argument("--profiles", type=Path, metavar="DIR", help="keep callgrind's files here")
    options = parser.parse_args()
    if not (shutil.which("valgrind") and shutil.which("wrk")):
        raise SystemExit("this benchmark needs the Debian packages valgrind and wrk")
    enter_new_network_namespace()
    run_ip("link set lo up", *(f"address add {ip}/32 dev lo" for ip in gateway_servers.BACKENDS))
    with tempfile.TemporaryDirectory(prefix="hf-bench-") as scratch:
        parts, folder = options.only or PARTS, Path(options.profiles or scratch).resolve()
        folder.mkdir(exist_ok=True)
        if set(parts) != {"gateway"}:
            count_control_node(parts, folder)
        if "gateway" in parts:
            uvloop.run(count_gateway(Path(scratch), folder))


if __name__ == "__main__":
    main()
