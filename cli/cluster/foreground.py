"""The main loop of `holdfast up`: start the cluster, wait for its nodes, supervise and stop it.

Progress and the final error message go to standard output, which `up --detach` relays to the user.
Logs go to standard error. This process lives as long as the cluster, so it leaves API calls to a
helper process, and imports the client only for several control nodes and to stop the cluster.
"""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import os
import signal
import sys
import time

import uvloop

import holdfast.system.process.logs as logs  # before whatever imports structlog
from holdfast.api.errors import ApiError, Reason
from holdfast.cli.cluster import (
    conflicts,
    host_state,
    orphans,
    processes,
    startup_timeout,
    teardown,
)
from holdfast.cli.cluster import settings as settings_module
from holdfast.cli.cluster.api_helper import ApiHelper
from holdfast.cli.cluster.console import discard_output, print_line
from holdfast.cli.cluster.settings import LocalClusterSettings
from holdfast.cli.cluster.supervisor import ProcessSupervisor, until_signalled
from holdfast.cli.program_table import RUNTIME, MachineRole, names_with_role
from holdfast.cli.programs import module_argv

NODES_SHOWN_MAX = 10
DETACHED = "HOLDFAST_DETACHED"
"""The environment variable with the file descriptor of a pipe to the parent `up --detach`."""


def run_cluster(settings: LocalClusterSettings, encryption: str | None = None) -> None:
    """Run the cluster until SIGTERM or Ctrl-C, then stop it.

    `encryption` is the mode to set, if any. Exit with code 1 if it cannot start.
    """
    logs.configure("up")
    settings.data_dir.mkdir(parents=True, exist_ok=True, mode=0o700)
    settings.data_dir.chmod(0o700)
    with settings.lock.open("a+") as lock:
        if not _try_lock(lock.fileno()):
            _already_running(settings)
            uvloop.run(_set_encryption(settings, encryption))
            return
        lock.seek(0)
        lock.truncate()
        lock.write(f"{os.getpid()}\n")
        lock.flush()
        settings_module.save(settings)
        try:
            uvloop.run(_run(settings, encryption))
        except ApiError as error:
            # `up --detach` relays standard output. It stays open until this process exits, so that
            # the parent can then read the exit code.
            print_line(f"error: {error.message}")
            sys.exit(1)


def _try_lock(descriptor: int) -> bool:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def _already_running(settings: LocalClusterSettings) -> None:
    saved = settings_module.load(settings.data_dir)
    if saved is not None and saved != settings:
        message = "a cluster with other settings is running: stop it first with `holdfast down`"
        raise ApiError(Reason.CONFLICT, f"{settings.data_dir}: {message}")
    print_line(f"already running (data in {settings.data_dir}); `holdfast down` stops it")


async def _run(settings: LocalClusterSettings, encryption: str | None) -> None:
    started = time.monotonic()
    signal_task = asyncio.create_task(until_signalled())
    await orphans.stop_all(settings)
    teardown.limit_grace(settings, None)  # Clear the grace period limit of an earlier stop.
    await _resolve_conflicts(settings)
    await teardown.build_network(settings)
    helper, is_ready = ApiHelper(settings), asyncio.Event()

    async def create_token(control: bool) -> str:
        try:
            return str(await helper.call("create_token", control=control))
        finally:
            if is_ready.is_set():  # A node rejoins, which is too rare to keep the helper for.
                await helper.stop()

    supervisor = ProcessSupervisor(settings, create_token)

    async def start_and_supervise() -> None:
        await _start(settings, supervisor, helper)
        await _set_encryption(settings, encryption)
        is_ready.set()
        await _supervise(settings, supervisor, helper, started)

    work_task = asyncio.create_task(start_and_supervise())
    stopped = asyncio.Event()
    for task in (signal_task, work_task):
        task.add_done_callback(lambda _task: stopped.set())
    await stopped.wait()
    signal_task.cancel()
    failed = work_task.done()
    work_task.cancel()
    print_line("stopping the cluster")
    await _stop(settings, supervisor)
    await helper.stop()
    if failed:
        await work_task


async def _resolve_conflicts(settings: LocalClusterSettings) -> None:
    """Remove the network bridges that stopped clusters left on this machine.

    If anything else on the machine conflicts with this cluster, raise an ApiError that lists those
    conflicts instead.
    """
    host = await host_state.inspect_host(settings)
    if messages := conflicts.conflict_messages(settings, host):
        raise ApiError(Reason.CONFLICT, "\n".join(messages))
    for link in conflicts.stale_bridges(settings, host):
        print_line(f"removing {link}, a bridge that a stopped cluster left")
        await processes.run(["ip", "link", "delete", link])


async def _start(
    settings: LocalClusterSettings, supervisor: ProcessSupervisor, helper: ApiHelper
) -> None:
    """Start the cluster, and wait until its nodes are Ready."""
    control_text = f" and {settings.control} control nodes" if settings.control > 1 else ""
    print_line(f"starting {settings.nodes} node(s){control_text}, data in {settings.data_dir}")
    await helper.start()
    await supervisor.start()
    if settings.control > 1:
        from holdfast.cli.cluster import control_plane

        client = control_plane.connect(settings)
        await control_plane.wait_for_voters(client, settings, supervisor.pids)
    await _await_nodes(settings, supervisor, helper)
    if not settings.hollow:
        await helper.call("label_gateway_nodes")


async def _set_encryption(settings: LocalClusterSettings, mode: str | None) -> None:
    """Set the encryption between nodes, and wait until it is in force. Raises ApiError."""
    if mode:
        print_line(f"setting the encryption between nodes to {mode}")
        arguments = ("network", "encryption", mode, f"--kubeconfig={settings.kubeconfig}")
        code, output = await processes.run(module_argv("holdfast.cli.main", arguments))
        if code:
            raise ApiError(Reason.INTERNAL, output.strip().rpartition("error: ")[2])


async def _supervise(
    settings: LocalClusterSettings, supervisor: ProcessSupervisor, helper: ApiHelper, started: float
) -> None:
    """Report that the cluster is ready, and keep it running."""
    async with contextlib.AsyncExitStack() as stack:
        if settings.control > 1:
            from holdfast.cli.cluster import control_plane

            await stack.enter_async_context(control_plane.failover_port(settings))
        took_s = time.monotonic() - started
        print_line(f"ready in {took_s:.1f} s")
        if hint := await helper.call("switch_kube_context"):
            print_line(hint)
        await helper.stop()
        print_line("try: holdfast get nodes")
        if DETACHED in os.environ:
            _notify_detached_parent()
        await supervisor.run()


async def _stop(settings: LocalClusterSettings, supervisor: ProcessSupervisor) -> None:
    def hurry() -> None:
        """Stop waiting for the pods' grace periods."""
        print_line("killing the pods that still run")
        teardown.limit_grace(settings, 0)

    asyncio.get_running_loop().add_signal_handler(signal.SIGINT, hurry)  # A second Ctrl-C.
    await teardown.ask_agents_to_stop_pods(settings, supervisor)
    await supervisor.stop(*names_with_role(MachineRole.NODE))
    nodes = [node for node in settings.node_names if settings.containerd_socket(node).exists()]
    await teardown.stop_pods(settings, nodes)
    await supervisor.stop(RUNTIME, *names_with_role(MachineRole.CONTROL))
    await teardown.stop_gateways(settings)
    await teardown.stop_storage(settings)
    await teardown.remove_network(settings)


async def _await_nodes(
    settings: LocalClusterSettings, supervisor: ProcessSupervisor, helper: ApiHelper
) -> None:
    """Wait until all nodes are Ready, printing each one."""
    waiting = dict.fromkeys(settings.node_names, "its agent has not registered it")

    def describe_first_waiting() -> str:
        """Describe the first node that is not Ready yet, for the progress output."""
        return "{} to be Ready: {}".format(*next(iter(waiting.items())))

    try:
        async with startup_timeout.while_progressing(
            supervisor.pids, describe_first_waiting
        ) as timer:
            while waiting:
                for name, reason in (await helper.call("node_changes")).items():
                    if name in waiting and reason:
                        waiting[name] = reason
                    elif name in waiting:
                        del waiting[name]
                        timer.progress()
                        if settings.nodes <= NODES_SHOWN_MAX:
                            print_line(f"{name} is Ready")
    except TimeoutError:
        name, reason = next(iter(waiting.items()))
        message = f"is not Ready after {timer.waited_s:.0f} s: {reason}"
        if settings.hollow:
            raise ApiError(Reason.TIMEOUT, f"{name} {message}; see {settings.logs}") from None
        raise supervisor.failure(name, message) from None


def _notify_detached_parent() -> None:
    """Notify the parent `up --detach` that the cluster is ready, and stop writing to it."""
    discard_output()
    notify_fd = int(os.environ[DETACHED])
    os.write(notify_fd, b"\n")
    os.close(notify_fd)
