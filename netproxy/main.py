"""The entry points of `holdfast netproxy`.

`run` serves until it is cancelled, `cleanup` removes the proxy's state from the kernel, and
`missing` checks that state.
"""

from __future__ import annotations

import asyncio
from functools import partial

import structlog

from holdfast.api.errors import ApiError, Reason
from holdfast.api.local import machine_identity
from holdfast.netproxy import modes
from holdfast.netproxy.agent import ProxyAgent
from holdfast.netproxy.config import NetproxyConfig, ProxyMode, validate
from holdfast.netproxy.filters import FilterError
from holdfast.netproxy.forwarding import Forwarding
from holdfast.netproxy.policy.agent import remove_policies
from holdfast.netproxy.routes import kernel, neighbours, sysctls, tunnel
from holdfast.netproxy.wireguard import mesh
from holdfast.system.process import heap, ready
from holdfast.system.process.gc_scheduler import GcScheduler

__all__ = ["NetproxyConfig", "cleanup", "missing", "run"]

log = structlog.get_logger()


async def run(config: NetproxyConfig) -> None:
    """Serve this host until cancelled. Rules, routes and the DNS address stay in place afterwards.

    Raises ApiError that names an invalid setting.
    """
    work, stop = partial(_serve, validate(config)), partial(cleanup, config)
    await machine_identity.run_unless_clone(config.directory, work, stop)


async def _serve(config: NetproxyConfig) -> None:
    try:
        mode = await modes.choose_mode(config)
    except FilterError as error:
        message = f"--proxy-mode nftables does not work on this machine: {error}"
        raise ApiError(Reason.BAD_REQUEST, message) from None
    log.info("proxy mode chosen", mode=mode.value)
    agent = ProxyAgent(config, modes.filter_for(mode, config.families))
    # With many Services, Python's own full collections would delay a sync by a tenth of a second.
    collector = GcScheduler()
    collector.finish_startup()
    async with asyncio.TaskGroup() as group:
        group.create_task(collector.run())
        group.create_task(agent.watch_kernel())
        group.create_task(agent.run())
        await agent.ready.wait()
        ready.announce()
        heap.trim_after_startup()


async def missing(config: NetproxyConfig) -> list[str]:
    """Return one message for each chain, jump or sysctl that is missing from the kernel.

    This checks only what is independent of Services, and changes nothing. Raises ApiError with the
    kernel's message.
    """
    config = validate(config)
    mode = modes.settled_mode(config) or ProxyMode.IPTABLES
    packet_filter = modes.filter_for(mode, config.families)
    try:
        absent = await packet_filter.absent(Forwarding(config.site))
    except FilterError as error:
        raise ApiError(Reason.INTERNAL, f"rules cannot be read: {error}") from None
    return [*absent, *sysctls.mismatches(config.families)]


async def cleanup(config: NetproxyConfig) -> None:
    """Remove all of Holdfast's chains, rules, routes and addresses that exist on this host.

    Raises ApiError with the kernel's message.
    """
    config = validate(config)
    try:
        sysctls.close_localhost(config.localhost_marker)
        # This filter removes the rules of both modes, and needs neither to be installed.
        await modes.filter_for(ProxyMode.NFTABLES, config.families).remove()
        await remove_policies(config.directory)
        await neighbours.hold(frozenset(), "")
        await kernel.remove(config.dns_address)
        await tunnel.remove()
        await mesh.remove()
    except (FilterError, OSError) as error:
        raise ApiError(Reason.INTERNAL, f"rules or routes were not removed: {error}") from None
