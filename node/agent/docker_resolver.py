"""Make Docker's resolver address, 127.0.0.11, lead to the cluster DNS in the pods of projects.

Programs such as nginx are configured with that address, and ask it for names without a search
list. A packet rule in the pod's own network sends their queries on, and `DnsClients` tells the DNS
server in which namespace to look. Neither needs the agent afterwards.

A project's label selects the pods, so their templates need not change.
"""

from __future__ import annotations

from holdfast.api.local.dns_clients import DnsClient, DnsClients
from holdfast.api.objects.labels import COMPOSE_PROJECT
from holdfast.node.dependencies import NodeDependencies
from holdfast.node.machine.pod import PodMachine
from holdfast.runtime.interface import ContainerRuntimeError
from holdfast.runtime.specs import DnsRedirect
from holdfast.system.network import ip_families

ADDRESS = "127.0.0.11"
UNAVAILABLE = "DockerResolverUnavailable"
"""The reason of the pod's Event."""


async def try_prepare(deps: NodeDependencies, machine: PodMachine, sandbox_id: str) -> str:
    """Prepare a sandbox, unless that is done. Return why that has failed, or "".

    Call this before each start of any pod's container, because the address may have been another
    pod's.
    """
    try:
        await _prepare(deps, machine, sandbox_id)
    except (ContainerRuntimeError, OSError) as error:
        return str(error)
    return ""


async def _prepare(deps: NodeDependencies, machine: PodMachine, sandbox_id: str) -> None:
    pod, addresses = machine.pod, (machine.ip, *machine.additional_ips)
    if pod.spec.hostNetwork or not machine.ip:
        return
    clients = DnsClients(deps.node_context.data)
    client = DnsClient(pod.metadata.namespace, machine.uid, sandbox_id)
    if all(clients.get(address) == client for address in addresses):
        return
    clients.set(addresses, None)
    if COMPOSE_PROJECT not in pod.metadata.labels:
        return
    source, server = (
        next((each for each in found if ip_families.family_of(each) == ip_families.IPV4), "")
        for found in (addresses, deps.node_context.dns.servers)
    )
    if source and server:  # The kernel does not translate between the IP families.
        await deps.runtime.redirect_dns(sandbox_id, DnsRedirect(ADDRESS, server, source))
    clients.set(addresses, client)
