"""Choose between iptables and nftables, and switch from one to the other without a gap.

The mode in use is recorded in the proxy's directory, so that `auto` decides only once for each
host. Each mode's filter writes its own rules first, and only then removes those of the other mode.
In between, both translate to the same endpoints, and conntrack keeps the existing connections.

Each IP family has rules of its own. `FamilyFilters` passes each family's filter the settings and
ports of that family.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

import structlog

from holdfast.netproxy.config import NetproxyConfig, ProxyMode
from holdfast.netproxy.filters import ApplyResult, FilterError, PortChanges
from holdfast.netproxy.forwarding import IPV4_ONLY, Forwarding, ProxySite, ports_in
from holdfast.netproxy.iptables.backend import IptablesFilter, accept_rules
from holdfast.netproxy.iptables.kernel import KernelTool
from holdfast.netproxy.nftables.backend import NftablesFilter
from holdfast.netproxy.nftables.layout import IPV4, IPV6
from holdfast.netproxy.nftables.library import LibNftables
from holdfast.system.network import ip_families

_NFT_FAMILIES = {ip_families.IPV4: IPV4, ip_families.IPV6: IPV6}

log = structlog.get_logger()


class IptablesModeFilter:
    """One family's `PacketFilter` in iptables mode. It also deletes the tables of nftables mode."""

    def __init__(self, family: str) -> None:
        self._nft_family = _NFT_FAMILIES[family]
        self._iptables = IptablesFilter(KernelTool(family))
        self._nftables = NftablesFilter(LibNftables())

    async def apply(self, wanted: Forwarding) -> ApplyResult:
        """Sync the rules to the desired state."""
        result = await self._iptables.apply(wanted)
        await self._nftables.remove([self._nft_family])
        return result

    async def update(self, site: ProxySite, changes: PortChanges) -> ApplyResult:
        """Apply the changes."""
        return await self._iptables.update(site, changes)

    def forget(self, edited: Collection[str] = ()) -> None:
        """Make the next `apply` or `update` reread the kernel's rules."""
        self._iptables.forget(edited)

    async def absent(self, wanted: Forwarding) -> list[str]:
        """Return one message for each chain or jump that is missing."""
        return await self._iptables.absent(wanted)

    async def remove(self) -> None:
        """Remove the rules of both modes."""
        await self._nftables.remove([self._nft_family])
        await self._iptables.remove()


class NftablesModeFilter:
    """One family's `PacketFilter` in nftables mode.

    A packet must pass every table, so an nftables rule cannot override the DROP policy that Docker
    or ufw set in iptables. Where iptables is installed, the few rules that accept the cluster's
    traffic therefore stay there. Writing them removes all other rules of iptables mode.
    """

    def __init__(self, family: str) -> None:
        self._nft_family = _NFT_FAMILIES[family]
        self._nftables = NftablesFilter(LibNftables())
        tool = KernelTool(family)
        self._iptables = IptablesFilter(tool, accept_rules) if tool.is_installed() else None

    async def apply(self, wanted: Forwarding) -> ApplyResult:
        """Sync the rules to the desired state."""
        result = await self._nftables.apply(wanted)
        if self._iptables:
            result = _with_restored(result, await self._iptables.apply(Forwarding(wanted.site)))
        return result

    async def update(self, site: ProxySite, changes: PortChanges) -> ApplyResult:
        """Apply the changes."""
        result = await self._nftables.update(site, changes)
        if self._iptables:
            result = _with_restored(result, await self._iptables.update(site, PortChanges()))
        return result

    def forget(self, edited: Collection[str] = ()) -> None:
        """Make the next `apply` or `update` check the kernel's rules."""
        self._nftables.forget(edited)
        if self._iptables:
            self._iptables.forget()

    async def absent(self, wanted: Forwarding) -> list[str]:
        """Return one message for each table, chain or jump that is missing."""
        messages = await self._nftables.absent(wanted)
        return messages + (await self._iptables.absent(wanted) if self._iptables else [])

    async def remove(self) -> None:
        """Remove the rules of both modes."""
        await self._nftables.remove([self._nft_family])
        if self._iptables:
            await self._iptables.remove()


class FamilyFilters:
    """The `PacketFilter` of a cluster, which has one filter for each of its IP families."""

    def __init__(self, filters: dict[str, IptablesModeFilter | NftablesModeFilter]) -> None:
        self._filters = filters

    async def apply(self, wanted: Forwarding) -> ApplyResult:
        """Sync the rules to the desired state."""
        parts = _by_family(wanted)
        return _total([await self._filters[part.site.family].apply(part) for part in parts])

    async def update(self, site: ProxySite, changes: PortChanges) -> ApplyResult:
        """Apply the changes."""
        return _total(
            [
                await self._filters[part.family].update(part, changes.in_family(part.family))
                for part in site.by_family()
            ]
        )

    def forget(self, edited: Collection[str] = ()) -> None:
        """Make the next `apply` or `update` check the kernel's rules."""
        for packet_filter in self._filters.values():
            packet_filter.forget(edited)

    async def absent(self, wanted: Forwarding) -> list[str]:
        """Return one message for each table, chain or jump that is missing."""
        return [
            message if part.site.family == ip_families.IPV4 else f"IPv6 {message}"
            for part in _by_family(wanted)
            for message in await self._filters[part.site.family].absent(part)
        ]

    async def remove(self) -> None:
        """Remove the rules of both modes."""
        for packet_filter in self._filters.values():
            await packet_filter.remove()


def _by_family(desired: Forwarding) -> list[Forwarding]:
    sites = desired.site.by_family()
    return [Forwarding(site, ports_in(site.family, desired.ports)) for site in sites]


def _total(results: list[ApplyResult]) -> ApplyResult:
    return ApplyResult(
        sum(result.written for result in results),
        sum(result.deleted for result in results),
        tuple(name for result in results for name in result.restored),
    )


def _with_restored(result: ApplyResult, other: ApplyResult) -> ApplyResult:
    return ApplyResult(result.written, result.deleted, result.restored + other.restored)


def filter_for(mode: ProxyMode, families: Iterable[str] = IPV4_ONLY) -> FamilyFilters:
    """Return the packet filter of a mode other than `auto`."""
    assert mode is not ProxyMode.AUTO
    filter_class = NftablesModeFilter if mode is ProxyMode.NFTABLES else IptablesModeFilter
    return FamilyFilters({family: filter_class(family) for family in families})


def settled_mode(config: NetproxyConfig) -> ProxyMode | None:
    """Return the mode that the flag or an earlier run determines, or None on a new host."""
    if config.proxy_mode is not ProxyMode.AUTO:
        return config.proxy_mode
    if recorded := _recorded_mode(config):
        return recorded
    # A snapshot without a recorded mode comes from a release that has only iptables.
    return ProxyMode.IPTABLES if config.snapshot.exists() else None


async def choose_mode(config: NetproxyConfig) -> ProxyMode:
    """Return the mode to run in, and record it.

    Raises FilterError if the flag asks for a switch to nftables and this host cannot run nftables.
    """
    mode = settled_mode(config)
    recorded = _recorded_mode(config)
    if mode is None:
        mode = await _mode_for_new_host(config)
    elif mode is ProxyMode.NFTABLES and recorded is not mode:
        await _probe_nftables(config)
    if mode is not recorded:
        try:
            config.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            config.mode_file.write_text(f"{mode}\n")
        except OSError as error:
            log.warning("proxy mode was not recorded", why=str(error))
    return mode


async def _probe_nftables(config: NetproxyConfig) -> None:
    for site in config.site.by_family():
        await NftablesFilter(LibNftables()).probe(site)


async def _mode_for_new_host(config: NetproxyConfig) -> ProxyMode:
    try:
        await _probe_nftables(config)
    except FilterError as error:
        log.info("nftables is not usable on this host", why=str(error))
        return ProxyMode.IPTABLES
    return ProxyMode.NFTABLES


def _recorded_mode(config: NetproxyConfig) -> ProxyMode | None:
    try:
        mode = ProxyMode(config.mode_file.read_text().strip())
    except (OSError, ValueError):
        return None
    return None if mode is ProxyMode.AUTO else mode
