"""Test how the CRI client handles containerd's errors and races, against a fake CRI server."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import grpc
import pytest

from holdfast.api.cri.v1 import cri_pb2 as cri
from holdfast.api.transport import servicers
from holdfast.runtime.cri import CriRuntime
from holdfast.runtime.interface import ContainerRuntimeError, RuntimeErrorCode
from tests.support import grpcio


@asynccontextmanager
async def _runtime(service: Any, directory: Path) -> AsyncIterator[CriRuntime]:
    """Yield a CRI client connected to a server with the given service."""
    handler = servicers.service_handler(cri, "RuntimeService", service)
    server = grpc.aio.server(handlers=[grpcio.generic_handler(handler)])
    server.add_insecure_port(f"unix:{directory}/c.sock")
    await server.start()
    runtime = CriRuntime(directory / "c.sock")
    try:
        yield runtime
    finally:
        await runtime.close()
        await server.stop(None)


class FailingStopService:
    """A CRI service that fails a given number of StopPodSandbox calls. `asked` counts all calls."""

    def __init__(self, rejections: int) -> None:
        self.rejections = rejections
        self.asked = 0

    async def StopPodSandbox(self, _request: Any, context: Any) -> Any:  # noqa: N802
        self.asked += 1
        if self.asked <= self.rejections:
            await context.abort(grpc.StatusCode.UNKNOWN, "failed to kill container: ttrpc: closed")
        return cri.StopPodSandboxResponse()


@pytest.mark.parametrize(("refusals", "succeeds"), [(0, True), (1, True), (2, False)])
async def test_failed_sandbox_stop_is_retried_once(
    tmp_path: Path, refusals: int, succeeds: bool
) -> None:
    """`refusals` is the number of StopPodSandbox calls that fail."""
    service = FailingStopService(refusals)
    async with _runtime(service, tmp_path) as runtime:
        if succeeds:
            await runtime.stop_sandbox("a")
        else:
            with pytest.raises(ContainerRuntimeError, match="ttrpc"):
                await runtime.stop_sandbox("a")
    assert service.asked == min(refusals + 1, 2)


class StalledExecService:
    """A CRI service whose ExecSync never returns, and whose Version works if `is_healthy`."""

    def __init__(self, is_healthy: bool) -> None:
        self._is_healthy = is_healthy

    async def ExecSync(self, _request: Any, _context: Any) -> Any:  # noqa: N802
        await asyncio.Event().wait()

    async def Version(self, _request: Any, context: Any) -> Any:  # noqa: N802
        if not self._is_healthy:
            await context.abort(grpc.StatusCode.DEADLINE_EXCEEDED, "context deadline exceeded")
        return cri.VersionResponse()


@pytest.mark.parametrize(
    ("is_healthy", "code"),
    [(True, RuntimeErrorCode.TIMEOUT), (False, RuntimeErrorCode.UNAVAILABLE)],
)
async def test_an_exec_that_never_returns_times_out_only_if_containerd_is_healthy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_healthy: bool, code: RuntimeErrorCode
) -> None:
    monkeypatch.setattr("holdfast.runtime.cri.EXEC_MARGIN_S", 0.0)
    async with _runtime(StalledExecService(is_healthy), tmp_path) as runtime:
        with pytest.raises(ContainerRuntimeError) as raised:
            await runtime.exec_sync("a", ("sh", "-c", "sleep 1000 & wait"), 0.01)
    assert raised.value.code is code


class VanishingSandboxService:
    """A CRI service with one sandbox, which disappears right after it is listed."""

    def __init__(self, state: Path) -> None:
        self._config = {"netnsMountsUnderStateDir": True, "stateDir": str(state)}

    async def Status(self, _request: Any, _context: Any) -> Any:  # noqa: N802
        return cri.StatusResponse(info={"config": json.dumps(self._config)})

    async def ListPodSandbox(self, _request: Any, _context: Any) -> Any:  # noqa: N802
        not_ready = cri.PodSandbox(id="a", state=cri.SANDBOX_NOTREADY)
        return cri.ListPodSandboxResponse(items=[not_ready])

    async def ListContainers(self, _request: Any, _context: Any) -> Any:  # noqa: N802
        return cri.ListContainersResponse()

    async def PodSandboxStatus(self, _request: Any, context: Any) -> Any:  # noqa: N802
        await context.abort(grpc.StatusCode.NOT_FOUND, "container not found")


async def test_sweep_tolerates_a_sandbox_removed_during_the_sweep(
    tmp_path: Path,
) -> None:
    async with _runtime(VanishingSandboxService(tmp_path), tmp_path) as runtime:
        assert await runtime.remove_orphans(tmp_path) == 0
