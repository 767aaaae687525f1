"""The metrics of netproxy, under kube-proxy's names where they mean the same.

The components count in plain numbers, which are read only when the node is scraped.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping, Sized
from dataclasses import dataclass, field

from holdfast.system.metrics.exposition import MetricFamily, MetricsText, format_labels
from holdfast.system.metrics.histogram import BucketCounts

_SYNC_DURATION = MetricFamily(
    "kubeproxy_sync_proxy_rules_duration_seconds", "Duration of updating the packet rules."
)
_SYNCED_AT = MetricFamily(
    "kubeproxy_sync_proxy_rules_last_timestamp_seconds",
    "Time of the last successful update of the packet rules, in Unix seconds.",
)
_PROBLEMS = MetricFamily("holdfast_netproxy_problems", "Current setup problems, by component.")


def _family(name: str, help_text: str) -> MetricFamily:
    return MetricFamily(f"holdfast_netproxy_{name}", help_text)


@dataclass(slots=True)
class SyncCounters:
    """The counters of the sync loop for Services."""

    durations: BucketCounts = field(default_factory=BucketCounts)
    synced_at: float = 0.0
    """In Unix seconds."""
    failures: int = 0

    def collect(self, text: MetricsText, problems: Mapping[str, Sized]) -> None:
        """Add these counters, and the number of each component's problems."""
        text.add_histogram(_SYNC_DURATION, self.durations)
        text.add(_SYNCED_AT, self.synced_at)
        text.add(_family("sync_failures_total", "Syncs that failed."), self.failures)
        for component, messages in problems.items():
            text.add(_PROBLEMS, len(messages), format_labels(component=component))


@dataclass(slots=True)
class DnsCounters:
    """The counters of the DNS server."""

    udp_queries: int = 0
    tcp_queries: int = 0
    rejected: int = 0
    """Queries that got SERVFAIL because too many were waiting."""
    cache_hits: int = 0
    """Queries for outside names that the cache answered."""
    forwarded: int = 0
    """Queries for outside names that waited for an upstream server."""
    forward_failures: int = 0
    """The part of `forwarded` that got no usable response."""

    def collect(self, text: MetricsText) -> None:
        """Add these counters."""
        queries = _family("dns_requests_total", "DNS queries received.")
        text.add(queries, self.udp_queries, 'proto="udp"')
        text.add(queries, self.tcp_queries, 'proto="tcp"')
        for name, help_text, count in (
            ("rejected", "Queries rejected because too many were waiting.", self.rejected),
            ("cache_hits", "Queries for outside names that were cached.", self.cache_hits),
            ("forwarded", "Queries that waited for an upstream server.", self.forwarded),
            ("forward_failures", "Forwarded queries without a response.", self.forward_failures),
        ):
            text.add(_family(f"dns_{name}_total", help_text), count)


@dataclass(slots=True)
class PolicyCounters:
    """The counters of NetworkPolicy enforcement."""

    durations: BucketCounts = field(default_factory=BucketCounts)
    is_enforced: bool = True
    """Whether the last sync put all policies in force."""
    denied_ingress: int = 0
    denied_egress: int = 0

    def collect(self, text: MetricsText) -> None:
        """Add these counters."""
        duration = _family("policy_sync_duration_seconds", "Duration of updating policy rules.")
        text.add_histogram(duration, self.durations)
        text.add(_family("policy_enforced", "Whether all policies are in force."), self.is_enforced)
        denied = _family(
            "policy_denied_packets_total", "Denied packets in the kernel's rate-limited sample."
        )
        text.add(denied, self.denied_ingress, 'direction="ingress"')
        text.add(denied, self.denied_egress, 'direction="egress"')
