"""Build a pod's DNS settings: its resolv.conf, host name and hosts file.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import dns_service, stable_addresses, task_templates
from holdfast.api.objects.pods import runtime_options
from holdfast.api.objects.references import selects
from holdfast.api.values.network_defaults import CLUSTER_DNS_IP
from holdfast.node.specs import options as pod_options
from holdfast.node.specs.environment import ContainerConfigError
from holdfast.runtime.interface import DnsConfig
from holdfast.system.network import ip_families

SERVERS_MAX = 3  # The C library reads no more.
SEARCHES_MAX = 32
SEARCHES_BYTES_MAX = 2048
DOMAIN_BYTES_MAX = 253  # glibc 2.28 aborts on a longer one.
NODE_NAME_BYTES_MAX = 64  # The limit of the host name (`nodename`) in the kernel's utsname.
HOST_NAME_BYTES_MAX = 63
_NDOTS = "ndots:5"
_NO_DNS = DnsConfig()


@dataclass(frozen=True, slots=True)
class ClusterDns:
    """The DNS settings of the cluster, and those of this host."""

    servers: tuple[str, ...] = (CLUSTER_DNS_IP,)
    domain: str = "cluster.local"
    host: DnsConfig = _NO_DNS
    """The host's own settings, as far as pods can use them (see `host_dns`)."""


def parse(text: str) -> DnsConfig:
    """Parse a resolv.conf as in resolv.conf(5). "search ." means an empty search list."""
    servers: list[str] = []
    searches: tuple[str, ...] = ()
    options: list[str] = []
    for line in text.splitlines():
        words = line.split("#")[0].split(";")[0].split()
        if len(words) < 2:
            continue
        if words[0] == "nameserver":
            servers.append(words[1])
        elif words[0] in ("search", "domain"):
            searches = _unique(tuple(word.rstrip(".") for word in words[1:] if word != "."))
        elif words[0] == "options":
            options += words[1:]
    return DnsConfig(tuple(servers), searches, tuple(options))


def host_dns(texts: Sequence[str], cluster_servers: tuple[str, ...]) -> DnsConfig:
    """Return the host's DNS settings for use in pods. `texts` holds one or more resolv.conf files.

    Pods cannot reach a resolver on the host's loopback, such as systemd-resolved's stub or dnsmasq.
    The first file that has another name server is used. If no file has one, pods get the cluster
    DNS (`cluster_servers`), which forwards to the host's resolver.
    """
    configs = [parse(text) for text in texts]
    for dns in configs:
        reachable = tuple(server for server in dns.servers if not _is_loopback(server))
        if reachable:
            return dns._replace(servers=reachable)
    return configs[0]._replace(servers=cluster_servers)


def _is_loopback(server: str) -> bool:
    try:
        return ipaddress.ip_address(server).is_loopback
    except ValueError:
        return False


def dns_config(pod: core.Pod, cluster: ClusterDns) -> DnsConfig:
    """Return the pod's resolv.conf from its dnsPolicy and dnsConfig, within the libc limits."""
    wanted = _requested_config(pod, cluster)
    return DnsConfig(wanted.servers[:SERVERS_MAX], _limit_searches(wanted.searches), wanted.options)


def truncation_warning(pod: core.Pod, cluster: ClusterDns) -> str:
    """Return a warning if entries were cut from the pod's resolv.conf, or else ""."""
    wanted, applied = _requested_config(pod, cluster), dns_config(pod, cluster)
    if wanted.servers != applied.servers:
        return (
            "Nameserver limits were exceeded, some nameservers have been omitted, the applied"
            f" nameserver line is: {' '.join(applied.servers)}"
        )
    if wanted.searches != applied.searches:
        return (
            "Search Line limits were exceeded, some search paths have been omitted, the applied"
            f" search line is: {' '.join(applied.searches)}"
        )
    return ""


def _limit_searches(searches: tuple[str, ...]) -> tuple[str, ...]:
    """Return the search domains that fit within the C library's limits."""
    domains = [domain for domain in searches[:SEARCHES_MAX] if len(domain) <= DOMAIN_BYTES_MAX]
    while len(" ".join(domains)) > SEARCHES_BYTES_MAX:
        domains.pop()
    return tuple(domains)


def _requested_config(pod: core.Pod, cluster: ClusterDns) -> DnsConfig:
    """Return the resolv.conf that the pod asks for, before the limits are applied."""
    spec = pod.spec
    policy = spec.dnsPolicy or "ClusterFirst"
    if policy == "ClusterFirst" and spec.hostNetwork:
        policy = "Default"
    if policy in ("ClusterFirst", "ClusterFirstWithHostNet"):
        domain = cluster.domain
        searches = (f"{pod.metadata.namespace}.svc.{domain}", f"svc.{domain}", domain)
        base = DnsConfig(cluster.servers, searches + cluster.host.searches, (_NDOTS,))
    elif policy == "None":
        base = DnsConfig()
    else:
        base = cluster.host
    return _with_config(base, spec.dnsConfig) if spec.HasField("dnsConfig") else base


def _with_config(base: DnsConfig, config: core.PodDNSConfig) -> DnsConfig:
    options = {option.partition(":")[0]: option for option in base.options}
    for option in config.options:
        option_text = f"{option.name}:{option.value}" if option.value else option.name
        options[option.name] = option_text
    return DnsConfig(
        _unique((*base.servers, *config.nameservers)),
        _unique((*base.searches, *config.searches)),
        tuple(options.values()),
    )


def _unique(items: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(items))


def hostname(pod: core.Pod, node_name: str) -> str:
    """Return the pod's host name, truncated to 63 characters without a trailing hyphen or dot."""
    spec = pod.spec
    if spec.hostNetwork:
        return node_name
    name = task_templates.hostname_of(pod) or spec.hostnameOverride or spec.hostname
    name = name or pod.metadata.name
    if len(name) <= HOST_NAME_BYTES_MAX:
        return name
    return name[:HOST_NAME_BYTES_MAX].rstrip("-.")


def _domain(pod: core.Pod, domain: str) -> str:
    """Return the domain of the pod's FQDN, or "" if it has no subdomain."""
    if not pod.spec.subdomain or pod.spec.HasField("hostnameOverride"):
        return ""
    return f"{pod.spec.subdomain}.{pod.metadata.namespace}.svc.{domain}"


def uts_hostname(pod: core.Pod, node_name: str, domain: str) -> str:
    """Return the host name to set in the kernel, which is the FQDN with setHostnameAsFQDN.

    `domain` is the cluster domain. Raises ContainerConfigError if the name is too long.
    """
    name = hostname(pod, node_name)
    pod_domain = "" if pod.spec.hostNetwork else _domain(pod, domain)
    if not (pod_domain and pod.spec.setHostnameAsFQDN):
        return name
    fqdn = f"{name}.{pod_domain}"
    if len(fqdn) > NODE_NAME_BYTES_MAX:
        raise ContainerConfigError(
            "failed to construct FQDN from pod hostname and cluster domain, FQDN"
            f" {fqdn} is too long ({NODE_NAME_BYTES_MAX} characters is the max,"
            f" {len(fqdn)} characters requested)"
        )
    return fqdn


def hosts_file(
    pod: core.Pod, pod_ip: str, domain: str, machine: str = "", additional_ips: tuple[str, ...] = ()
) -> str:
    """Return a pod's /etc/hosts.

    `domain` is the cluster domain. `machine` is the text of the host's /etc/hosts, which pods on
    the host network get.
    """
    if pod.spec.hostNetwork:
        return f"# Kubernetes-managed hosts file (host network).\n{machine}" + _aliases(pod)
    name = hostname(pod, "")
    pod_domain = pod_options.sysctls(pod).get(runtime_options.DOMAIN_NAME) or _domain(pod, domain)
    names = f"{name}.{pod_domain}\t{name}" if pod_domain else name
    lines = [
        "# Kubernetes-managed hosts file.",
        "127.0.0.1\tlocalhost",
        "::1\tlocalhost ip6-localhost ip6-loopback",
        "fe00::0\tip6-localnet",
        "fe00::0\tip6-mcastprefix",
        "fe00::1\tip6-allnodes",
        "fe00::2\tip6-allrouters",
        *(f"{ip}\t{names}" for ip in (pod_ip, *additional_ips)),
    ]
    return "\n".join(lines) + "\n" + _aliases(pod)


def node_entries(pod: core.Pod, node_ip: str) -> str:
    """Return the end of /etc/hosts with the pod's names for its node, or "" if it has none."""
    hosts = pod_options.node_names(pod)
    return "\n# The pod's node.\n" + "\t".join((node_ip, *hosts)) + "\n" if hosts else ""


def own_service_entries(
    pod: core.Pod, ips: Sequence[str], services: Iterable[core.Service]
) -> list[str]:
    """Return the lines of /etc/hosts that lead the names of a pod's own Services to the pod.

    A server may bind to its Service's name, and a stable address belongs to no interface.
    """
    meta = pod.metadata
    neighbors = [each for each in services if each.metadata.namespace == meta.namespace]
    overridden = {name for alias in pod.spec.hostAliases for name in alias.hostnames}
    overridden.update(pod_options.node_names(pod))
    service_names = {each.metadata.name for each in neighbors}
    lines = []
    for service in filter(stable_addresses.allocated, neighbors):
        if not selects(dict(service.spec.selector), meta.labels):
            continue
        # As in DNS, an alias never hides a Service.
        aliases = (name for name in dns_service.aliases(service) if name not in service_names)
        lines += [
            f"{ip}\t{name}"
            for name in (service.metadata.name, *aliases)
            for ip in ips
            if name not in overridden and ip_families.family_of(ip) in service.spec.ipFamilies
        ]
    return lines


def _aliases(pod: core.Pod) -> str:
    if not pod.spec.hostAliases:
        return ""
    lines = [f"{alias.ip}\t" + "\t".join(alias.hostnames) for alias in pod.spec.hostAliases]
    return "\n".join(["", "# Entries added by HostAliases.", *lines, ""])
