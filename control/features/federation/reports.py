"""Decides whose list of members a cluster follows, and which clusters may be on one list.

A report is what one member tells another: its list, and the coordinator that it follows. The rules:

- Coordinators are ranked by (epoch, name), so two takeovers at once have one winner.
- A cluster copies its coordinator's report. It changes to a coordinator of higher rank only on the
  word of its present one, or of a member that may coordinate.
- A coordinator that was restored from a backup may have an outdated list. Nobody copies it until it
  has copied the list of a member that may coordinate, or has taken over again.
- Only the coordinator itself can tell a cluster that it is no longer a member.
- Each member is the authority on its own endpoints, cluster ID and keys.

The functions here do no I/O, and read no clock.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from ipaddress import ip_network
from typing import NamedTuple

from holdfast.api.client import cluster_ids
from holdfast.api.features.federation import federation, rules
from holdfast.api.federation.v1.federation_pb2 import (
    FederationMember,
    FederationMembership,
    FederationMemberSpec,
)
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.rpc.v1.federation_pb2 import FederationReport
from holdfast.api.values import names

EPOCH_STEP_MAX = 1000
"""A takeover ignores epochs that are further ahead, which no honest member reports."""
RESTORED = (
    "the coordinator was restored from a backup and waits for a current list of members: if no "
    "member that may coordinate is left, run `holdfast federation takeover` in it"
)


class ClusterFacts(NamedTuple):
    """What is true of this cluster now, whatever its stored FederationMember says."""

    cluster_id: str
    endpoints: tuple[str, ...]
    """The token listeners of its control nodes."""
    keys: FederationMemberSpec | None = None
    """Its CA certificates and signing keys, or None if it has never rotated them."""


def rank(membership: FederationMembership) -> tuple[int, str]:
    """Return the key by which coordinators are compared."""
    return membership.epoch, membership.coordinator


def coordinates(local: FederationMember) -> bool:
    """Return whether the cluster whose own object this is considers itself the coordinator."""
    return local.spec.membership.coordinator == local.metadata.name


def shared_part(member: FederationMember) -> FederationMember:
    """Return a copy with only what all members have in common: the name, labels and spec."""
    copy = FederationMember(spec=member.spec)
    copy.spec.ClearField("membership")
    copy.metadata.name = member.metadata.name
    copy.metadata.labels.update(member.metadata.labels)
    return copy


def report_of(stored: Sequence[FederationMember], cluster_id: str) -> FederationReport:
    """Return the report of a member, given its FederationMembers in order and its cluster ID."""
    report = FederationReport(follows_rotations=True)
    for member in stored:
        report.members.append(shared_part(member))
        if federation.is_local(member):
            report.membership.CopyFrom(member.spec.membership)
            report.restored = member.spec.clusterID != cluster_id
            report.members[-1].spec.clusterID = cluster_id
    return report


def member_problem(member: FederationMember) -> str:
    """Return the first field error of a member that another cluster sent, or ""."""
    errors, name = FieldErrors(), member.metadata.name
    errors.name("metadata.name", name, names.label(name))
    rules.validate(member, errors)
    return str(errors[0]) if errors else ""


def conflict(applicant: FederationMember, members: Sequence[FederationMember]) -> str:
    """Return why a valid cluster cannot be on one list with `members`, or "" if it can."""
    name = applicant.metadata.name
    if len(members) >= federation.MEMBERS_MAX:
        return f"the federation has {federation.MEMBERS_MAX} members, which is the limit"
    for member in members:
        other = member.metadata.name
        if other == name:
            return f'another cluster is a member under the name "{name}"'
        if member.spec.publicKey == applicant.spec.publicKey:
            return f'the cluster, or one restored from the same backup, is the member "{other}"'
    ranges = [(use, ip_network(text)) for use, text in _ranges(applicant)]
    for member in members:
        for other_use, text in _ranges(member):
            other_range = ip_network(text)
            for use, network in ranges:
                if network.overlaps(other_range):
                    return (
                        f'the {use} range {network} of "{name}" overlaps the {other_use} range '
                        f'{other_range} of "{member.metadata.name}": every member needs its own '
                        "--pod-cidr and --service-cidr"
                    )
    return ""


def report_problem(report: FederationReport) -> str:
    """Return what is wrong with the members of another cluster's report, or ""."""
    accepted: list[FederationMember] = []
    for member in report.members:
        if problem := member_problem(member) or conflict(member, accepted):
            return problem
        accepted.append(member)
    coordinator = _find(accepted, report.membership.coordinator)
    if coordinator is None or not coordinator.spec.mayCoordinate:
        return "it does not have its coordinator among the members that may coordinate"
    return ""


def source_of(
    stored: Sequence[FederationMember], received: Mapping[str, FederationReport], cluster_id: str
) -> str:
    """Return the name of the member whose report this cluster follows now, or "" for its own.

    `received` has the latest reports of the members that are not silent. If the chosen report does
    not list this cluster, the cluster has been removed.
    """
    local = federation.local_member(stored)
    assert local is not None
    own = local.spec.membership
    trusted = {member.metadata.name for member in stored if member.spec.mayCoordinate}
    is_outdated = coordinates(local) and local.spec.clusterID != cluster_id
    choices = []
    for name, report in received.items():
        theirs = report.membership
        is_first_hand = name == theirs.coordinator
        if name not in (*trusted, own.coordinator) or report.restored:
            continue
        if theirs.federationID != own.federationID:
            continue
        if not is_first_hand and not lists(report, local):
            continue
        if rank(theirs) > rank(own) or (
            rank(theirs) == rank(own) and (is_first_hand or is_outdated)
        ):
            choices.append((rank(theirs), is_first_hand, name))
    return max(choices)[2] if choices else ""


def lists(report: FederationReport, member: FederationMember) -> bool:
    """Return whether a report has this member, and not merely another cluster of its name."""
    listed = _find(report.members, member.metadata.name)
    return listed is not None and listed.spec.publicKey == member.spec.publicKey


def desired_members(
    stored: Sequence[FederationMember],
    source: FederationReport | None,
    received: Mapping[str, FederationReport],
    facts: ClusterFacts,
) -> list[FederationMember]:
    """Return the names, labels and specs that this cluster's FederationMembers should have.

    `source` is the valid report that it follows, which lists it, or None to keep the stored list.
    """
    local = federation.local_member(stored)
    assert local is not None
    desired = [shared_part(member) for member in (source.members if source else stored)]
    for member in desired:
        name, spec = member.metadata.name, member.spec
        if name == local.metadata.name:
            may_coordinate, grace_period_s = spec.mayCoordinate, spec.gracePeriodSeconds
            spec.CopyFrom(local.spec)
            spec.mayCoordinate, spec.gracePeriodSeconds = may_coordinate, grace_period_s
            if source is not None:
                spec.membership.CopyFrom(source.membership)
            if source is not None or not coordinates(local):
                spec.clusterID = facts.cluster_id
            _adopt_keys(member, facts.keys or spec)
            if not spec.fixedEndpoints:
                spec.endpoints[:] = facts.endpoints
            continue
        known = _find(stored, name)
        if known is not None and known.spec.publicKey == spec.publicKey:
            _adopt_cluster_id(member, known)
            _adopt_keys(member, known.spec)
        if name in received and lists(received[name], member):
            _adopt_own_report(member, received[name])
    return desired


def highest_rank(
    own: FederationMembership, received: Mapping[str, FederationReport]
) -> tuple[int, str]:
    """Return the highest rank among the coordinators that are known, which a takeover must beat."""
    ranks = [rank(own), *(rank(report.membership) for report in received.values())]
    return max(known for known in ranks if known[0] <= own.epoch + EPOCH_STEP_MAX)


def _adopt_own_report(member: FederationMember, report: FederationReport) -> None:
    """Take a member's endpoints, cluster ID and keys from its own report, if they are valid."""
    reported = _find(report.members, member.metadata.name)
    assert reported is not None
    endpoints = reported.spec.endpoints
    if 0 < len(endpoints) <= federation.ENDPOINTS_MAX and all(map(rules.is_endpoint, endpoints)):
        member.spec.endpoints[:] = endpoints
        member.spec.fixedEndpoints = reported.spec.fixedEndpoints
    if len(reported.spec.clusterID) <= rules.CLUSTER_ID_BYTES_MAX:
        _adopt_cluster_id(member, reported)
    if reported.spec.keyGeneration > member.spec.keyGeneration and not member_problem(reported):
        _adopt_keys(member, reported.spec)


def _adopt_keys(member: FederationMember, other: FederationMemberSpec) -> None:
    """Keep the newer of two sets of keys, so that a retired key stays shut out."""
    if other.keyGeneration > (spec := member.spec).keyGeneration:
        spec.keyGeneration, spec.caCertificate = other.keyGeneration, other.caCertificate
        spec.signingKeys[:] = other.signingKeys


def knows_keys(report: FederationReport | None, name: str, generation: int) -> bool:
    """Return whether a report's sender verifies a member with this generation of its keys."""
    listed = _find(report.members, name) if report and report.follows_rotations else None
    return listed is not None and listed.spec.keyGeneration >= generation


def _adopt_cluster_id(member: FederationMember, other: FederationMember) -> None:
    """Keep the newer of two cluster IDs, so that a replaced cluster stays shut out."""
    if cluster_ids.is_replaced_by(member.spec.clusterID, other.spec.clusterID):
        member.spec.clusterID = other.spec.clusterID


def _ranges(member: FederationMember) -> list[tuple[str, str]]:
    pods = [("pod", text) for text in member.spec.podCIDRs]
    return pods + [("Service", text) for text in member.spec.serviceCIDRs]


def _find(members: Iterable[FederationMember], name: str) -> FederationMember | None:
    return next((member for member in members if member.metadata.name == name), None)
