"""`holdfast down`: stop the cluster on this machine, and with --purge remove it completely.

If the supervisor (the `holdfast up` process) is running, this command signals it, and it stops the
cluster itself. If the supervisor was killed or leaves containerd running, this command restarts
each containerd to stop the remaining pods.
"""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import os
import select
import signal
import time
from pathlib import Path

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.cli.cluster import settings as settings_module
from holdfast.cli.cluster.console import StopReporter, print_line
from holdfast.cli.cluster.settings import LocalClusterSettings

PURGE_GRACE_S = 2
"""The default grace period with --purge. It is short, because the pods' data is deleted anyway."""


@click.command("down")
@settings_module.data_dir_flag
@click.option(
    "--purge",
    is_flag=True,
    help="Also delete all data, images, network namespaces and packet rules.",
)
@click.option(
    "--grace-period",
    type=click.IntRange(0),
    metavar="SECONDS",
    help="Maximum time given to each pod to terminate. 0 kills pods at once.  "
    f"[default: each pod's own grace period, or {PURGE_GRACE_S} with --purge]",
)
def command(data_dir: Path, purge: bool, grace_period: int | None = None) -> None:
    """Stop the cluster on this machine. Its data is kept for the next `holdfast up`.

    Pods get their preStop hooks, SIGTERM and their grace periods. They stop before the pods that
    they depend on, and critical pods stop last.
    """
    data_dir = data_dir.absolute()
    settings = settings_module.load(data_dir)
    if settings is None:
        click.echo(f"no cluster in {data_dir}")
        return
    if not settings.hollow and os.geteuid() != 0:
        raise ApiError(Reason.FORBIDDEN, "`down` stops containers, which needs root: use sudo")
    if purge and grace_period is None:
        grace_period = PURGE_GRACE_S
    asyncio.run(_down(settings, purge, grace_period))


async def _down(settings: LocalClusterSettings, purge: bool, grace_s: int | None) -> None:
    from holdfast.cli.cluster import orphans, teardown

    with settings.lock.open("a+") as lock:
        if grace_s is not None:
            teardown.limit_grace(settings, grace_s)
        had_supervisor = await asyncio.to_thread(_stop_supervisor, lock.fileno(), settings)
        # Without a supervisor, or if containerd survived it, pods may still be running.
        if not had_supervisor or any(
            orphan.name == "containerd" for orphan in orphans.find(settings)
        ):
            await _stop_leftovers(settings)
        await teardown.stop_gateways(settings)
        await teardown.stop_storage(settings, erase=purge)
        await teardown.remove_network(settings)
        click.echo("stopped")
        if purge:
            await teardown.purge(settings)
            click.echo(f"removed {settings.data_dir}")
            if settings.on_etcd:
                click.echo("its state is still in etcd: `etcdctl del --prefix /PREFIX/` deletes it")


def _stop_supervisor(descriptor: int, settings: LocalClusterSettings) -> bool:
    """Stop the supervisor that holds the lock, and take the lock. Return whether one was running.

    `descriptor` is the open lock file.
    """
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        with contextlib.suppress(ProcessLookupError):
            pidfd = os.pidfd_open(int(settings.lock.read_text()))
            try:
                signal.pidfd_send_signal(pidfd, signal.SIGTERM)
                _show_progress_until_ended(pidfd, settings)
            finally:
                os.close(pidfd)
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        return True
    return False


def _show_progress_until_ended(pidfd: int, settings: LocalClusterSettings) -> None:
    from holdfast.cli.cluster import teardown

    reporter = StopReporter()
    while not select.select([pidfd], [], [], teardown.POLL_S)[0]:  # Readable once it has exited.
        for line in reporter.lines(teardown.stop_progress(settings), time.time()):
            print_line(line)


async def _stop_leftovers(settings: LocalClusterSettings) -> None:
    """Stop the pods and processes that a killed supervisor left behind."""
    from holdfast.cli.cluster import orphans, processes, teardown

    if settings.hollow:
        return
    nodes = [node for node in settings.node_names if settings.node_dir(node).exists()]
    await orphans.stop_all(settings)
    if nodes:
        await teardown.build_network(settings)  # An earlier `down` may have removed the network.
    if any(
        process.name == processes.SHIM and process.data_dir == settings.data_dir
        for process in processes.list_running()
    ):
        print_line("stopping the pods that the cluster left running")
    children = []
    for node in nodes:
        argv = teardown.containerd_argv(settings, node)
        children.append(
            await asyncio.create_subprocess_exec(
                *argv, stdout=asyncio.subprocess.DEVNULL, stderr=asyncio.subprocess.DEVNULL
            )
        )
    try:
        await teardown.stop_pods(settings, nodes)
    finally:
        for child in children:
            child.terminate()
            await child.wait()
