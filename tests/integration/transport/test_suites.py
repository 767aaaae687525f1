"""Run public conformance suites against Holdfast's HTTP/2 and gRPC transport, on loopback.

h2spec tests the server, h2specd tests the client, and grpc-go's interoperability client tests gRPC.
Each expected failure is listed below with its reason. Remove a case from the list once it passes.
The suites are built once, from the versions in go.mod, and kept in the user's cache.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import shutil
import sys
import zlib
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from holdfast.api.transport.server import GrpcServer
from tests.api.transport.servers import holdfast_server
from tests.integration.transport import interop

HERE = Path(__file__).parent
GATHER_S = 0.05
"""How long the relay waits for more data from h2spec before it forwards what it has."""
PIECE_BYTES = 4096
"""The most that the relay forwards at once.

The h2spec case 5.1.2/1 tries to exceed the server's limit of concurrent streams. One chunk of this
size opens far fewer streams than that limit.
"""
pytestmark = [
    pytest.mark.integration,
    pytest.mark.timeout(600),
    pytest.mark.skipif(
        shutil.which("go") is None, reason="go, which builds the suites, is missing"
    ),
]

SERVER = {
    "a non-gRPC request is answered immediately with an HTTP status and no data": (
        "2/2 2/3 5.1.2/1 8.1/1 8.1.2.2/2 8.1.2.6/1 8.1.2.6/2"
    ),
    "a malformed request is answered with HTTP 400 first (RFC 9113 §8.1.1)": (
        "8.1.2/1 8.1.2.1/1 8.1.2.1/2 8.1.2.1/3 8.1.2.1/4 8.1.2.2/1 8.1.2.3/1 8.1.2.3/2"
        " 8.1.2.3/3 8.1.2.3/4 8.1.2.3/5 8.1.2.3/6 8.1.2.3/7"
    ),
    "h2spec's header fields fit within the server's maximum frame size": "4.2/3",
    "the server does not track closed streams, and ignores frames on them as it must for"
    " a stream that it has reset (§5.1)": "5.1/8 5.1/9 5.1/11 5.1/12 5.1.1/2",
    "stream priorities are ignored (§5.3.2)": "5.3.1/1 5.3.1/2",
}
"""The h2spec cases that the server is expected to fail, by reason."""
CLIENT = {"a stream's flow-control window is not tracked once all its data is sent": "6.9.1/2"}
"""The h2specd cases that the client is expected to fail, by reason."""


CALLS = (
    "empty_unary large_unary client_streaming server_streaming ping_pong empty_stream"
    " timeout_on_sleeping_server cancel_after_begin cancel_after_first_response"
    " status_code_and_message special_status_message custom_metadata"
    " unimplemented_method unimplemented_service"
)
"""The gRPC interoperability cases to run.

The cases that need Google credentials, load balancers or load reports are excluded.
"""


@pytest.fixture(scope="module")
def suites() -> Path:
    """Return the cache directory for the built suites."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    return cache / f"holdfast/suites-{zlib.crc32((HERE / 'go.mod').read_bytes()):08x}"


async def run(*command: str | Path) -> tuple[int, str]:
    """Run a program, and return its exit code and output."""
    process = await asyncio.create_subprocess_exec(
        *command, cwd=HERE, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.STDOUT
    )
    try:
        output, _ = await process.communicate()
        return process.returncode or 0, output.decode()
    finally:
        if process.returncode is None:
            process.kill()


async def program(suites: Path, name: str) -> Path:
    """Return the path of a suite, building it first if necessary."""
    if not (suites / name).exists():
        _, output = await run("go", "build", "-o", f"{suites}/", "tool")
        assert (suites / name).exists(), output
    return suites / name


def failures(output: str) -> set[str]:
    """Return the section and number of each failed case in a suite's output."""
    section, failed = "", set()
    cases, _, summary = output.partition("Failures:")
    for line in cases.splitlines():
        if heading := re.match(r"\s+([\d.]+)\. \w", line):
            section = heading[1]
        elif case := re.search(r"× (\d+): ", line):
            failed.add(f"{section}/{case[1]}")
    assert re.search(r"\d{2,} passed", summary), output[-2000:]
    return failed


async def run_suite(expected: set[str], *command: str | Path) -> set[str]:
    """Run a suite and return its failed cases.

    Each case has one second. If the failures differ from `expected`, the host may be busy, so the
    suite runs again with a longer timeout.
    """
    failed: set[str] = set()
    for timeout_s in ("1", "5"):
        _, output = await run(*command, "-o", timeout_s)
        failed = failures(output)
        if failed == expected:
            break
    return failed


def expected_cases(cases_by_reason: dict[str, str]) -> set[str]:
    """Return all cases in a table of expected failures."""
    return {case for cases in cases_by_reason.values() for case in cases.split()}


async def relay_data(
    source: asyncio.StreamReader, sink: asyncio.StreamWriter, pause_s: float
) -> None:
    """Relay data, joining what arrives within `pause_s`. Send one chunk per loop iteration."""
    with contextlib.suppress(ConnectionError), contextlib.closing(sink):
        while not sink.is_closing() and (data := await source.read(PIECE_BYTES)):
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(pause_s):
                    while chunk := await source.read(PIECE_BYTES - len(data)):
                        data += chunk
            sink.write(data)
            await asyncio.sleep(0)


@contextlib.asynccontextmanager
async def coalescing_relay(host: str, port: str) -> AsyncIterator[str]:
    """Yield the port of a relay that delivers the frames of a test case together.

    h2spec does not send gRPC requests, so the server ends the stream as soon as it has read the
    HEADERS. Without the relay, cases that then misuse the open stream would depend on timing.
    """

    async def relay_connection(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        upstream_reader, upstream_writer = await asyncio.open_connection(host, port)
        await asyncio.gather(
            relay_data(reader, upstream_writer, GATHER_S), relay_data(upstream_reader, writer, 0)
        )

    async with asyncio.TaskGroup() as connections:
        relay = await asyncio.start_server(
            lambda *streams: connections.create_task(relay_connection(*streams)), host
        )
        async with relay:
            yield str(relay.sockets[0].getsockname()[1])


async def test_our_server(suites: Path) -> None:
    h2spec = await program(suites, "h2spec")
    async with holdfast_server() as (_, address, _server):
        host, _, server_port = address.partition(":")
        async with coalescing_relay(host, server_port) as port:
            flags = ("-h", host, "-p", port, "-P", "/t.T/Echo")
            assert await run_suite(expected_cases(SERVER), h2spec, *flags) == expected_cases(SERVER)


async def test_our_client(suites: Path) -> None:
    """h2specd gets its own loopback address, because it listens on fixed ports, one per case."""
    h2specd = await program(suites, "h2specd")
    call = f"{sys.executable} {HERE / 'caller.py'}"
    flags = ("-h", "127.77.0.1", "-f", "30000", "-e", call)
    assert await run_suite(expected_cases(CLIENT), h2specd, *flags) == expected_cases(CLIENT)


async def test_calls_of_grpc_go(suites: Path) -> None:
    client = await program(suites, "client")
    server = GrpcServer()
    server.add_services((interop.service(),))
    port = (await server.listen("127.0.0.1:0")).rpartition(":")[2]
    server_flags = ("-server_host", "127.0.0.1", "-server_port", port)
    try:
        for case in CALLS.split():
            code, output = await run(client, *server_flags, "-test_case", case)
            assert code == 0, f"{case}: {output[-2000:]}"
    finally:
        await server.stop()
