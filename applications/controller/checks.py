"""Finds all that the cluster would reject or not serve, before a release writes anything.

Each result is one line that begins with the part of the description that must change.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from holdfast.api import identity, kinds
from holdfast.api.bulk.pending_references import PendingObject, corrected_warnings
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.gateway.gateway import ISSUER_ANNOTATION
from holdfast.api.features.gateway.ingress import claims
from holdfast.api.features.gateway.ingress.annotations import parse_options
from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.api.messages import copy_of
from holdfast.api.networking.v1.networking_pb2 import Ingress
from holdfast.applications.controller import old_programs, placements, quotas, surroundings
from holdfast.applications.model import layouts, objects, privileges
from holdfast.control.access.authorization import decide
from holdfast.control.controllers.background import AdmissionCall
from holdfast.control.features.gateway import ingress_claims
from holdfast.control.features.gateway.certificates import issuers
from holdfast.control.registry.intents import Intent, IntentVerb, WriteResult

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.api.identity import Identity
    from holdfast.api.messages import UnknownObject
    from holdfast.applications.controller.candidates import CandidateObject, ReleaseCandidate
    from holdfast.applications.model.names import ObjectName
    from holdfast.control.controllers.reconcile import ClusterView

_RACES = (Reason.CONFLICT, Reason.ALREADY_EXISTS, Reason.NOT_FOUND)
"""The errors which mean that another writer was faster. The real write starts from its result."""
_REPLICA_SETS = identity.for_controller("replicaset-controller")
_JOBS = identity.for_controller("job-controller")
_TAKEN = "belongs to the namespace"


class AdmissionCheck:
    """The dry run of a candidate's writes as their author, and of one pod of each workload."""

    def __init__(self, candidate: ReleaseCandidate, author: Identity) -> None:
        self._candidate, self._author = candidate, author
        self._pending = 0
        self._errors: dict[ObjectName, str] = {}
        self._violations: dict[str, str] = {}
        """By service, why Pod Security rejects its pod."""
        self._admitted: dict[ObjectName, UnknownObject] = {}
        self._warnings: list[str] = []
        self.pods: dict[ObjectName, Pod] = {}
        """By workload, its pod as admission has left it. A rejected one is missing."""

    @property
    def is_done(self) -> bool:
        """Whether all calls of `begin` have ended."""
        return not self._pending

    def begin(self, view: ClusterView) -> list[AdmissionCall]:
        """Return the calls to make. Nothing is tried that the author may not do (I15)."""
        writes = []
        for each in (each for each in self._candidate.objects if each.is_written):
            if (intent := self._intent(view, each)) is None:
                continue
            name = "" if intent.verb is IntentVerb.CREATE else intent.name
            verb, namespace = intent.verb, intent.namespace
            access = decide(
                self._author, verb, intent.resource, namespace=namespace, name=name, view=view
            )
            if access.allowed:
                writes.append((each, intent))
            else:
                self._reject(each, access.reason)
        pods: dict[Identity, list[tuple[CandidateObject, Intent]]] = {}
        for each in self._candidate.objects:
            if each.is_workload and each.change.key not in self._errors:
                creator = _REPLICA_SETS if each.change.kind == "Deployment" else _JOBS
                intent = Intent(
                    IntentVerb.CREATE, "pods", self._candidate.namespace, "", each.pod()
                )
                pods.setdefault(creator, []).append((each, intent))
        tries = [(self._author, writes), *pods.items()]
        return [self._call(caller, items) for caller, items in tries if items]

    def _intent(self, view: ClusterView, each: CandidateObject) -> Intent | None:
        change = each.change
        key = change.resource, self._candidate.namespace, change.name
        live = view.get(*key)
        if each.after is None or change.after is None:
            return None if live is None else Intent.deletion_of(live)
        if live is None:
            return Intent(IntentVerb.CREATE, *key, each.after)
        if change.before is None or objects.must_replace(change.before, change.after):
            successor = copy_of(each.after)
            successor.metadata.ClearField("name")
            successor.metadata.generateName = f"{change.name}-"
            return Intent(IntentVerb.CREATE, *key[:2], "", successor)
        updated = objects.updated(change, live.message)
        return None if updated is None else Intent(IntentVerb.UPDATE, *key, updated)

    def _call(
        self, caller: Identity, items: Sequence[tuple[CandidateObject, Intent]]
    ) -> AdmissionCall:
        def on_result(results: Sequence[WriteResult | ApiError]) -> None:
            self._pending -= 1
            for (each, intent), result in zip(items, results, strict=True):
                self._record(each, intent, result)

        self._pending += 1
        return AdmissionCall([intent for _, intent in items], caller, on_result)

    def _record(
        self, each: CandidateObject, intent: Intent, result: WriteResult | ApiError
    ) -> None:
        is_pod = intent.resource == "pods"
        if isinstance(result, ApiError):
            if each.starts_pods if is_pod else result.reason not in _RACES:
                self._reject(each, result.message)
        elif result.entry is not None and intent.verb is not IntentVerb.DELETE:
            (self.pods if is_pod else self._admitted)[each.change.key] = result.entry.message
            if intent.name and not each.is_temporary:
                self._warnings += result.warnings

    def _reject(self, each: CandidateObject, message: str) -> None:
        if privileges.POD_SECURITY in message and (each.service or self._violations):
            # The pod of a release command has the keys of its service.
            self._violations |= {each.service: message} if each.service else {}
            return
        self._errors.setdefault(each.change.key, f"{self._candidate.subject_of(each)}: {message}")

    def warnings(self) -> list[str]:
        """Return admission's warnings. They suggest no names, because the role `view` sees them."""
        namespace = self._candidate.namespace
        pending = (
            PendingObject(kinds.by_resource(each.change.resource), namespace, each.after)
            for each in self._candidate.objects
            if each.after is not None
        )
        return [*dict.fromkeys(corrected_warnings(self._warnings, pending))]

    def errors(self, view: ClusterView) -> list[str]:
        """Return everything that must change, once `is_done` holds."""
        candidate = self._candidate
        admitted = [
            each._replace(after=self._admitted.get(each.change.key, each.after))
            for each in candidate.objects
            if each.is_written
        ]
        hosts = {each.change.key: [*_ingress_errors(view, candidate, each)] for each in admitted}
        # Admission names one taken host of an Ingress, with advice that does not suit a release.
        repeated = {key for key in hosts if any(_TAKEN in line for line in hosts[key])}
        policy = surroundings.policy_of(view, candidate.namespace)
        return [
            *privileges.explain(candidate.spec, candidate.namespace, policy, self._violations),
            *(self._errors[key] for key in sorted(self._errors.keys() - repeated)),
            *(line for lines in hosts.values() for line in lines),
            *old_programs.errors(view, candidate),
            *placements.errors(view, candidate),
            *quotas.shortages(view, candidate._replace(objects=admitted), self.pods),
        ]


def _ingress_errors(
    view: ClusterView, candidate: ReleaseCandidate, each: CandidateObject
) -> Iterator[str]:
    """Check what an Ingress newly asks for. A host that was lost earlier blocks no other change."""
    ingress, served = each.after, ingress_claims.stored_classes(view)
    if not isinstance(ingress, Ingress) or not served.serves(ingress):
        return
    live = view.get(INGRESSES, candidate.namespace, each.change.name)
    old = live.message if live else Ingress()
    added = claims.claims_of(ingress, parse_options(ingress))
    if live is not None and served.serves(old):
        added -= claims.claims_of(old, parse_options(old))
    services = {service.name: service for service in candidate.spec.services}
    is_route = each.service in services and not services[each.service].HasField("http")
    subject = candidate.subject_of(each, "labels" if is_route else "x-holdfast.hosts")
    for claim in sorted(added):
        if conflict := _conflict(view, candidate, claim):
            yield f"{subject}: {conflict}"
    name = ingress.metadata.annotations.get(ISSUER_ANNOTATION)
    is_new = name != old.metadata.annotations.get(ISSUER_ANNOTATION)
    certified = claims.tls_secrets(ingress, parse_options(ingress))
    hosts = [
        h for h in certified if is_new or claims.IngressClaim(claims.ClaimType.TLS, h) in added
    ]
    if name and hosts and (problem := _issuer_problem(view, candidate.namespace, name, hosts)):
        subject = candidate.subject_of(each, "labels" if is_route else "x-holdfast.issuer")
        yield f"{subject}: {problem}"


def _conflict(view: ClusterView, candidate: ReleaseCandidate, claim: claims.IngressClaim) -> str:
    """Return who else has a host or a path, or ""."""
    lookup, namespace = ingress_claims.stored_claimants(view), candidate.namespace
    if (owner := claims.host_owner(lookup, claim.host)) is None:
        return ""
    host = f'the host "{claim.host}"' if claim.host else "traffic for unnamed hosts"
    if not owner.admits(namespace):
        is_host = claim.type is claims.ClaimType.HOST
        return f'{host} {_TAKEN} "{owner.namespace}"' if is_host else ""
    if claim.type is not claims.ClaimType.PATH:
        return ""
    own = layouts.of(candidate.spec).labels.items()
    changed = {each.change.name for each in candidate.objects if each.change.kind == "Ingress"}
    for rival in (each for each in lookup(claim) if owner.admits(each.namespace)):
        entry = view.get(INGRESSES, rival.namespace, rival.name)
        is_own = rival.name in changed or (entry is not None and own <= entry.labels.items())
        if rival.namespace != namespace or not is_own:
            path = f"the path {claim.path} of " if claim.path else ""
            where = f'the Ingress "{rival.name}" in the namespace "{rival.namespace}"'
            return f"{path}{host} is already served by {where}: remove it there first"
    return ""


def _issuer_problem(view: ClusterView, namespace: str, name: str, hosts: Sequence[str]) -> str:
    try:
        issuer = issuers.find_issuer(view, name)
    except issuers.IssuerSettingsError as error:
        return f"{str(error)[0].lower()}{str(error)[1:]}"
    for host in hosts:
        if issuer.is_acme and host.startswith("*") and not issuer.solver_for(namespace, host):
            return (
                f'the issuer "{name}" has no DNS provider for the wildcard "{host}": use'
                f" {issuers.CLUSTER_CA} or none, or have an administrator add one"
            )
    return ""
