"""Limits each namespace's ways to verify certificates, and how often it adds one.

Each new one reloads HAProxy for everybody, and a replaced worker may live for an hour.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING

from holdfast.gateway.haproxy import trust

if TYPE_CHECKING:
    from collections.abc import Mapping

    from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem

NAMESPACE_MAX = 32
TOTAL_MAX = 1024
RELOAD_BURST = 30
RELOAD_INTERVAL_S = 60


class _ReloadBuckets:
    """A token bucket for each namespace, in which a token pays for one reload.

    A bucket holds `RELOAD_BURST` tokens and gains one every `RELOAD_INTERVAL_S`. It is stored as
    the time at which it is full again, so a full bucket needs no entry.
    """

    def __init__(self) -> None:
        self._full_at: dict[str, float] = {}

    def has_token(self, namespace: str, now: float) -> bool:
        """Return whether a namespace may cause a reload."""
        return self._full_at_after_taking(namespace, now) <= now + RELOAD_BURST * RELOAD_INTERVAL_S

    def take_tokens(self, namespaces: set[str], now: float) -> None:
        """Take one token from each of these namespaces, and forget the buckets that are full."""
        self._full_at = {name: time for name, time in self._full_at.items() if time > now}
        for namespace in namespaces:
            self._full_at[namespace] = self._full_at_after_taking(namespace, now)

    def _full_at_after_taking(self, namespace: str, now: float) -> float:
        return max(self._full_at.get(namespace, now), now) + RELOAD_INTERVAL_S


class TrustQuota:
    """The configurations in use. Items with the same files, port and mode share one."""

    def __init__(self) -> None:
        self._used: dict[str, tuple[str, str]] = {}  # The namespace and configuration, by item key.
        self._reloads = _ReloadBuckets()

    def admit(self, items: Mapping[str, RoutingItem], now: float) -> dict[str, str]:
        """Note changed items, and return why some must wait, by key. A removed item is empty."""
        wanted = {key: use for key, item in items.items() if (use := _use(item))}
        loaded = set(self._used.values()) if wanted else set()
        for key in items:
            self._used.pop(key, None)
        self._used |= {key: use for key, use in wanted.items() if use in loaded}
        added = {key: use for key, use in wanted.items() if use not in loaded}
        return self._add(added, now) if added else {}

    def _add(self, added: Mapping[str, tuple[str, str]], now: float) -> dict[str, str]:
        by_namespace = defaultdict(set)
        for namespace, configuration in self._used.values():
            by_namespace[namespace].add(configuration)
        errors = {}
        reloading = set()
        for key, (namespace, configuration) in added.items():
            own = by_namespace[namespace]
            is_new = configuration not in own
            if is_new and len(own) >= NAMESPACE_MAX:
                errors[key] = f"its namespace already uses {NAMESPACE_MAX} CA bundles"
            elif is_new and sum(map(len, by_namespace.values())) >= TOTAL_MAX:
                errors[key] = f"the gateway already has {TOTAL_MAX} CA bundles"
            elif not self._reloads.has_token(namespace, now):
                errors[key] = "its namespace changes CA bundles too often, so it waits for a minute"
            else:
                own.add(configuration)
                self._used[key] = namespace, configuration
                reloading.add(namespace)
        # The items of one call share a reload, so each namespace pays once.
        self._reloads.take_tokens(reloading, now)
        return errors


def _use(item: RoutingItem) -> tuple[str, str] | None:
    if not (files := trust.item_files(item)):
        return None
    host = item.tls_host
    # The keys of backends and of Gateways' hosts have the form "KIND/NAMESPACE/...".
    namespace = host.owner.namespace or item.key.partition("/")[2].partition("/")[0]
    paths = " ".join(file.path for file in files)
    return namespace, f"{host.frontend} {host.client_validation.mode} {paths}"
