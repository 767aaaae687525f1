"""Computes the answer to `holdfast why connection FROM TO:PORT`.

A decision is made for each pair of a source and a destination pod, and pairs with the same decision
are reported in one sentence. A direction is examined only if the caller may list the
NetworkPolicies of its namespace. Proposed policies are printed only after the same decision
function has verified them.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.networkpolicy import connectivity
from holdfast.api.features.networkpolicy.connectivity import (
    ConnectionDecision,
    DecisionBasis,
    DirectionDecision,
    GatewayPeers,
    PolicyConnection,
    PolicyEvaluator,
)
from holdfast.api.objects import network_policy
from holdfast.api.objects.network_policy import EGRESS, INGRESS
from holdfast.api.rpc.v1 import planning_pb2 as wire
from holdfast.api.values import names
from holdfast.control.features.network import broken_paths
from holdfast.control.features.networkpolicy import health as network_policies
from holdfast.control.features.networkpolicy.connections import proposals
from holdfast.control.features.networkpolicy.connections.targets import (
    ResolvedTarget,
    TargetMember,
    TargetResolver,
)
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.timeslice import Slices

if TYPE_CHECKING:
    from holdfast.api.networking.v1 import networking_pb2 as networking

SENTENCES_MAX = 4
"""The most different decisions that are shown for one direction. Denials come first."""
PROPOSALS_MAX = 6

_REASONS = {
    DecisionBasis.NOT_ISOLATED: "allowed, because no policy isolates it",
    DecisionBasis.SAME_POD: "allowed, because a pod always reaches itself",
    DecisionBasis.OWN_NODE: "allowed, because a pod's own node always reaches it",
}


class _DecidedPair(NamedTuple):
    source: TargetMember
    destination: TargetMember
    connection: PolicyConnection
    decision: ConnectionDecision

    def side(self, direction: str) -> tuple[TargetMember, DirectionDecision]:
        """Return the member whose policies decide a direction, and their decision."""
        if direction == EGRESS:
            return self.source, self.decision.egress
        return self.destination, self.decision.ingress

    @property
    def is_denied(self) -> bool:
        """Whether the connection is denied for certain, whatever any unknown address may be."""
        return any(not side.allowed and not side.needs_address for side in self.decision)


async def explain_connection(
    context: DiagnosisContext, request: wire.ConnectionRequest, dns_address: str
) -> wire.ConnectionReply:
    """Explain a connection. Raises ApiError if an end is invalid, missing or not readable."""
    _validate(request)
    resolver = TargetResolver(context, request, dns_address)
    source, destination = await resolver.source(), await resolver.destination()
    namespaces = {
        m.end.namespace for m in (*source.members, *destination.members) if m.end.pod_name
    }
    hidden = {name for name in namespaces if not context.may("list", network_policy.RESOURCE, name)}
    policies = {
        f"{namespace}/{entry.key.name}": entry.message
        for namespace in sorted(namespaces - hidden)
        for entry in context.list(network_policy.RESOURCE, namespace)
    }
    gateways = network_policies.gateway_peers(context)
    evaluator = PolicyEvaluator(policies.values(), gateways)
    pairs = await _decide(evaluator, source.members, destination.members, request.protocol)
    resolvers = [resolver.cluster_dns()] if destination.needs_dns else []
    lookups = await _decide(evaluator, source.members, resolvers, "UDP")
    denied_lookups = [pair for pair in lookups if not pair.decision.allowed]

    reply = wire.ConnectionReply(summary=_summary(pairs, destination, is_partial=bool(hidden)))
    reply.sentences.extend([*source.notes, *destination.notes])
    reply.sentences.extend(f"the Service: {text}" for text in destination.diagnosis.causes)
    for direction in (EGRESS, INGRESS):
        reply.sentences.extend(_sentences(pairs, direction, hidden))
    _add_broken_paths(context, pairs, reply, has_failed=destination.fails)
    if denied_lookups:
        reply.summary += "; the client may not reach DNS, so it cannot resolve the name"
        reply.sentences.extend(
            f"DNS: {text}" for text in _sentences(denied_lookups, EGRESS, hidden)
        )
    for text, command in destination.diagnosis.hints:
        reply.hints.add(text=text, lines=[command] if command else [])
    denied = [pair for pair in (*pairs, *denied_lookups) if not pair.decision.allowed]
    proposed, caveats = await _verified_proposals(denied, policies, gateways)
    reply.sentences.extend(dict.fromkeys(caveats))
    reply.manifests.extend(map(proposals.to_yaml, proposed))
    return reply


def _add_broken_paths(
    context: DiagnosisContext,
    pairs: Sequence[_DecidedPair],
    reply: wire.ConnectionReply,
    *,
    has_failed: bool,
) -> None:
    """Report it if the network between the pods' nodes drops what the policies may allow."""
    sources, targets = set(), set()
    for pair in pairs:
        client, server = pair.source.pod, pair.destination.pod
        if server is None or pair.is_denied:
            continue
        if client is None or not (client.spec.hostNetwork and server.spec.hostNetwork):
            sources.add(client.spec.nodeName if client else "")
            targets.add(server.spec.nodeName)
    if any(pair.source.end.is_gateway for pair in pairs):
        nodes = context.cluster.list("nodes")
        sources = {
            node.key.name for node in nodes if network_policy.gateway_addresses(node.message)
        }
    diagnosis, is_total = broken_paths.diagnose_traffic(context, sources, targets)
    reply.sentences.extend(f"the network: {text}" for text in diagnosis.causes)
    for text, command in diagnosis.hints:
        reply.hints.add(text=text, lines=[command])
    if diagnosis.problems and not has_failed:
        reply.summary = f"fails{'' if is_total else ' for some pods'}: {diagnosis.causes[0]}"


def _validate(request: wire.ConnectionRequest) -> None:
    port = request.port
    is_number = port.isascii() and port.isdecimal() and len(port) <= 5
    if request.protocol not in network_policy.PROTOCOLS:
        problem = "the protocol must be TCP, UDP or SCTP"
    elif names.port(int(port)) if is_number else names.label(port) or port.isdecimal():
        problem = "the port must be a number between 1 and 65535, or the name of a port"
    elif not all(party.name and party.namespace for party in (request.source, request.destination)):
        problem = "specify the namespace and name of the source and of the destination"
    else:
        return
    raise ApiError(Reason.BAD_REQUEST, problem)


async def _decide(
    evaluator: PolicyEvaluator,
    sources: Sequence[TargetMember],
    destinations: Sequence[TargetMember],
    protocol: str,
) -> list[_DecidedPair]:
    pairs, slices = [], Slices()
    for source in sources:
        for destination in destinations:
            await slices.pause()
            source_end = _in_family_of(source, destination)
            destination_end = _in_family_of(destination, source._replace(end=source_end))
            connection = PolicyConnection(source_end, destination_end, protocol, destination.port)
            pairs.append(
                _DecidedPair(source, destination, connection, evaluator.decide(connection))
            )
    return pairs


def _in_family_of(member: TargetMember, other: TargetMember) -> connectivity.ConnectionEnd:
    """Return a member's end, with a pod's address of the other member's IP family if it has one."""
    own, wanted = member.end.address, other.end.address
    if member.pod is None or own is None or wanted is None or own.version == wanted.version:
        return member.end
    end = connectivity.pod_end(member.pod, member.end.namespace_labels, wanted.version)
    return member.end if end.address is None else end


def _summary(
    pairs: Sequence[_DecidedPair], destination: ResolvedTarget, *, is_partial: bool
) -> str:
    denied = sum(pair.is_denied for pair in pairs)
    if destination.fails:
        return "fails at the Service" + (", and is also denied by NetworkPolicy" if denied else "")
    if denied == len(pairs) and pairs:
        return "denied by NetworkPolicy"
    if denied:
        return f"partly denied by NetworkPolicy, for {denied} of {len(pairs)} pairs of pods"
    if is_partial or destination.is_incomplete:
        return "unknown, because you may not read everything that decides it"
    if not all(pair.decision.allowed for pair in pairs):
        return "unknown, because it depends on an address; ask again with the address"
    return "allowed, but the Service has a problem" if destination.diagnosis.problems else "allowed"


def _sentences(pairs: Sequence[_DecidedPair], direction: str, hidden: set[str]) -> Iterator[str]:
    """Yield one sentence for each different decision in a direction."""
    members_by_reason: dict[str, dict[str, None]] = {}
    for pair in sorted(pairs, key=lambda pair: pair.side(direction)[1].allowed):
        member, decision = pair.side(direction)
        if decision.basis is DecisionBasis.NOT_A_POD:
            if member.pod is None:
                continue
            reason = "allowed, because policies do not apply to pods on the host network"
        elif member.end.namespace in hidden:
            namespace = member.end.namespace
            reason = f"not checked, because you may not list NetworkPolicies in {namespace}"
        else:
            reason = _reason(decision)
        members_by_reason.setdefault(reason, {})[member.display_name] = None
    subject = "egress from" if direction == EGRESS else "ingress to"
    for reason, members in [*members_by_reason.items()][:SENTENCES_MAX]:
        others = f" and {len(members) - 1} more" if len(members) > 1 else ""
        yield f"{subject} {next(iter(members))}{others}: {reason}"


def _reason(decision: DirectionDecision) -> str:
    if decision.basis is DecisionBasis.RULE:
        return f"allowed by {decision.rule} of {decision.policies[0]}"
    if decision.allowed:
        return _REASONS[decision.basis]
    unless = " unless an ipBlock has the other end's address" if decision.needs_address else ""
    return (
        f"denied{unless}: it is isolated by {format_names(decision.policies)}, and no rule matches"
    )


async def _verified_proposals(
    denied: Sequence[_DecidedPair],
    policies: dict[str, networking.NetworkPolicy],
    gateways: GatewayPeers,
) -> tuple[list[networking.NetworkPolicy], list[str]]:
    """Return policies that together allow all denied pairs, and sentences on what else they allow.

    Return none if no rule can allow some pair, or if more than `PROPOSALS_MAX` are needed.
    """
    added: list[networking.NetworkPolicy] = []
    caveats: list[str] = []
    evaluator, slices = PolicyEvaluator(policies.values(), gateways), Slices()
    for pair in denied:
        await slices.pause()
        decisions = evaluator.decide(pair.connection)
        for direction, decision in zip((EGRESS, INGRESS), decisions, strict=True):
            if decision.allowed:
                continue
            isolating = policies[pair.side(direction)[1].policies[0]]
            policy = proposals.allowing_policy(direction, pair.connection, isolating)
            if policy is None or len(added) == PROPOSALS_MAX:
                return [], []
            added.append(policy)
            caveats += _caveats(pair, direction)
            evaluator = PolicyEvaluator([*policies.values(), *added], gateways)
        if not evaluator.decide(pair.connection).allowed:
            return [], []
    return added, caveats


def _caveats(pair: _DecidedPair, direction: str) -> Iterator[str]:
    """Yield a sentence for each end that the proposal for a direction cannot select by labels."""
    isolated, decision = pair.side(direction)
    peer = pair.destination if direction == EGRESS else pair.source
    for member, effect in (
        (isolated, f"applies to every pod that {decision.policies[0]} selects"),
        (peer, f"allows every pod in namespace {peer.end.namespace}"),
    ):
        if member.end.namespace and not member.end.labels:
            yield (
                f"{member.display_name} has no labels, so the proposed policy {effect}; "
                "label the pod to get a narrower one"
            )
