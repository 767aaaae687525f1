"""The supervisor of `holdfast up`, which starts the cluster's processes in order and restarts them.

Each process has its own task. A process signals readiness by writing to a pipe, and one that exits
is restarted with exponential back-off. On shutdown, the agents first stop their pods, then the
nodes' programs exit, then containerd and the control nodes.

All children except containerd get SIGTERM from the kernel when the supervisor dies. If the
supervisor is killed, the pods therefore keep running, but no Holdfast process remains that would
conflict with the next `holdfast up`.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import time
from collections.abc import Awaitable, Callable
from pathlib import Path

import structlog

from holdfast.api.errors import ApiError, Reason
from holdfast.cli.cluster import log_rotation, plan, startup_timeout
from holdfast.cli.cluster.plan import ProcessSpec
from holdfast.cli.cluster.settings import LocalClusterSettings
from holdfast.cli.program_table import CONTROL, RUNTIME
from holdfast.cli.programs import program_argv, program_environment
from holdfast.system.files import inotify
from holdfast.system.network import proxy_variables
from holdfast.system.process import concurrency, ready
from holdfast.system.process.concurrency import shield

LOG_BYTES_MAX = 10 << 20
STOP_TIMEOUT_S = 10.0
FAILURES_AT_START_MAX = 3
"""How many quick exits in a row make the supervisor give up on a process that was never ready."""
TokenSource = Callable[[bool], Awaitable[str]]
"""Creates a join token. The argument says whether it is for a control node."""

log = structlog.get_logger()


class ProcessSupervisor:
    """Runs the processes of one cluster.

    `token` creates join tokens, and is called only after a control node is ready.
    """

    def __init__(self, settings: LocalClusterSettings, token: TokenSource) -> None:
        self._settings = settings
        self._create_token = token
        self._plan = plan.processes(settings)
        self._ready = {process.name: asyncio.Event() for process in self._plan}
        self._running: dict[str, asyncio.subprocess.Process] = {}
        self._supervision_tasks: dict[str, asyncio.Task[None]] = {}
        # Set by the first task that gives up on its process. `start` and `run` wait for it.
        self._given_up: asyncio.Future[ApiError] = asyncio.get_running_loop().create_future()

    async def start(self) -> None:
        """Start every process and wait until all are ready, except for the on-demand ones.

        Raises ApiError, quoting the log, if a process does not become ready.
        """
        for process in self._plan:
            self._supervision_tasks[process.name] = asyncio.create_task(self._supervise(process))
        for process in self._plan:
            if not process.is_on_demand:
                await self._until_ready(process.name)
            if self._given_up.done():
                raise self._given_up.result()

    async def _until_ready(self, name: str) -> None:
        """Wait until this process is ready, or until any process has failed permanently."""
        settled = asyncio.Event()
        waiting = asyncio.create_task(self._ready[name].wait())
        for future in (waiting, self._given_up):
            future.add_done_callback(lambda _future: settled.set())
        try:
            async with startup_timeout.while_progressing(self.pids, lambda: name) as timer:
                await settled.wait()
        except TimeoutError:
            raise self.failure(name, f"is not ready after {timer.waited_s:.0f} s") from None
        finally:
            waiting.cancel()

    def send_signal(self, name: str, number: int) -> bool:
        """Send the signal `number` to a process, and return whether the process was running.

        Signal 0 sends nothing, and only checks whether it is running.
        """
        child = self._running.get(name)
        if child is None or child.returncode is not None:
            return False
        try:
            os.kill(child.pid, number)
        except ProcessLookupError:
            return False
        return True

    def stop_restarting(self, *programs: str) -> None:
        """Leave the processes of these programs running, but do not start them again."""
        for process in self._plan:
            if process.program in programs and process.name in self._supervision_tasks:
                self._supervision_tasks.pop(process.name).cancel()

    def pids(self) -> list[int]:
        """Return the ids of the processes that are running."""
        return [child.pid for child in self._running.values() if child.returncode is None]

    async def run(self) -> None:
        """Keep the processes running until cancelled. Raises ApiError if one fails permanently."""
        while True:
            log_rotation.rotate(self._settings.logs, LOG_BYTES_MAX)
            with contextlib.suppress(TimeoutError):
                async with concurrency.timeout(log_rotation.INTERVAL_S):
                    raise await shield(self._given_up)

    async def stop(self, *programs: str) -> None:
        """Stop the processes of these programs with SIGTERM, and with SIGKILL after ten seconds."""
        names = [process.name for process in self._plan if process.program in programs]
        self.stop_restarting(*programs)
        await asyncio.gather(*(self._terminate(name) for name in names))

    async def _terminate(self, name: str) -> None:
        child = self._running.pop(name, None)
        if child is None or child.returncode is not None:
            return
        child.terminate()
        try:
            await asyncio.wait_for(child.wait(), STOP_TIMEOUT_S)
        except TimeoutError:
            log.warning("did not exit in time, killed", process=name)
            child.kill()
            await child.wait()

    async def _supervise(self, process: ProcessSpec) -> None:
        """Start a process after its dependencies, and restart it with back-off whenever it exits.

        Give up if it keeps failing before it has ever been ready, unless it is on demand: the
        cluster works without it.
        """
        for name in process.after:
            await self._ready[name].wait()
        failures = 0
        while True:
            if process.demand_marker:
                await inotify.wait_for_path(process.demand_marker)
            started = time.monotonic()
            try:
                exit_detail = f"with code {await self._run_once(process)}"
            except (ApiError, OSError) as error:  # No token, a full disk or a failed fork.
                exit_detail = f"while starting: {error}"
            ran_s = time.monotonic() - started
            failures = failures + 1 if ran_s < plan.STABLE_RUN_S else 0
            log.warning(
                "process exited", process=process.name, how=exit_detail, ran_s=round(ran_s, 1)
            )
            blocks_start = not (process.is_on_demand or self._ready[process.name].is_set())
            if failures >= FAILURES_AT_START_MAX and blocks_start:
                message = f"exited {failures} times, last {exit_detail}"
                if not self._given_up.done():
                    self._given_up.set_result(self.failure(process.name, message))
                return
            await asyncio.sleep(plan.restart_delay_s(failures, ran_s))

    async def _run_once(self, process: ProcessSpec) -> int:
        """Start a process, mark it ready when it signals so, and return its exit code."""
        if process.token_file is not None and not (
            process.joined_marker and process.joined_marker.exists()
        ):
            await self._write_token(process.token_file, control=process.program == CONTROL.name)
        proxies = proxy_variables.for_child(os.environ, plan.proxy_exemptions(self._settings))
        read_fd, write_fd = os.pipe()
        output = _open_log(self._settings.logs / f"{process.name}.log")
        try:
            child = await asyncio.create_subprocess_exec(
                *command(process),
                stdin=asyncio.subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                pass_fds=(write_fd,),
                env={**program_environment(), **proxies, ready.VARIABLE: str(write_fd)},
                start_new_session=True,
            )
        finally:
            os.close(write_fd)
            os.close(output)
        self._running[process.name] = child
        ready_task = asyncio.create_task(self._await_ready(process, read_fd))
        try:
            return await child.wait()
        finally:
            ready_task.cancel()

    async def _await_ready(self, process: ProcessSpec, read_fd: int) -> None:
        """Mark the process ready when it writes to the pipe.

        End of file means that it died first.
        """
        stream = asyncio.StreamReader(limit=1)
        loop = asyncio.get_running_loop()
        transport, _ = await loop.connect_read_pipe(
            lambda: asyncio.StreamReaderProtocol(stream), os.fdopen(read_fd, "rb", 0)
        )
        try:
            if not process.signals_ready or await stream.read(1):
                self._ready[process.name].set()
        finally:
            transport.close()

    async def _write_token(self, path: Path, *, control: bool) -> None:
        """Write a join token for a node without a certificate, or for a new control node."""
        token = await self._create_token(control)
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        path.touch(0o600)
        path.write_text(token + "\n")

    def failure(self, name: str, what: str) -> ApiError:
        """Return an error that says what happened to a process and quotes the end of its log."""
        path = self._settings.logs / f"{name}.log"
        return ApiError(Reason.UNAVAILABLE, f"{name} {what}:\n{_last_lines(path)}\n(from {path})")


def command(process: ProcessSpec) -> list[str]:
    """Return the argument vector that runs a process in its namespace and ties it to its parent."""
    program = program_argv(process.program, process.arguments)
    prefix: list[str] = []
    if process.program != RUNTIME:  # containerd outlives the supervisor, because it runs the pods.
        prefix += ["setpriv", "--pdeathsig", "TERM"]
    if process.namespace:
        # `ip netns exec` would remount /sys and hide the cgroups from runc.
        prefix += ["nsenter", f"--net=/run/netns/{process.namespace}"]
    return prefix + program


async def until_signalled() -> None:
    """Wait for SIGTERM or SIGINT."""
    loop = asyncio.get_running_loop()
    stop = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop.set)
    await stop.wait()


def _open_log(path: Path) -> int:
    """Open a log for appending, first rotating it to `.1` if it exceeds 10 MiB.

    If that fails, for example on a full disk, return /dev/null so that the process can still run.
    """
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        with contextlib.suppress(FileNotFoundError):
            if path.stat().st_size > LOG_BYTES_MAX:
                path.replace(path.with_suffix(".log.1"))
        return os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC, 0o640)
    except OSError as error:
        log.warning("cannot open log file", path=str(path), error=error.strerror)
        return os.open(os.devnull, os.O_WRONLY | os.O_CLOEXEC)


def _last_lines(path: Path, count: int = 8) -> str:
    try:
        lines = path.read_text(errors="replace").splitlines()
    except OSError:
        return "(it has no log)"
    return "\n".join(lines[-count:]).strip() or "(it has written nothing to its log)"
