"""Printer columns of admission policies, webhooks, role bindings and CertificateSigningRequests.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.kinds import cells
from holdfast.api.kinds.kind import AGE, NAME, Column

_UNSET = "<unset>"


def _webhooks(item: Any, _now: float) -> str:
    return str(len(item.Webhooks))


def _param_kind(item: Any, _now: float) -> str:
    kind = item.spec.paramKind
    return f"{kind.apiVersion}/{kind.kind}" if item.spec.HasField("paramKind") else _UNSET


def _params(item: Any, _now: float) -> str:
    """Format `paramRef` as namespace/name ("*" for any namespace), or as its selector's labels."""
    ref = item.spec.paramRef
    if ref.name:
        return f"{ref.namespace or '*'}/{ref.name}"
    if not item.spec.HasField("paramRef"):
        return _UNSET
    return ",".join(f"{key}={value}" for key, value in sorted(ref.selector.matchLabels.items()))


VALIDATING = (
    NAME,
    Column("Validations", "integer", 0, lambda item, _now: str(len(item.spec.validations))),
    Column("ParamKind", "string", 0, _param_kind),
    AGE,
)
MUTATING = (
    NAME,
    Column("Mutations", "integer", 0, lambda item, _now: str(len(item.spec.mutations))),
    Column("ParamKind", "string", 0, _param_kind),
    AGE,
)
WEBHOOKS = (NAME, Column("Webhooks", "integer", 0, _webhooks), AGE)
POLICY_BINDINGS = (
    NAME,
    Column("PolicyName", "string", 0, lambda item, _now: item.spec.policyName),
    Column("ParamRef", "string", 0, _params),
    AGE,
)


def _subjects_cell(kind: str, *, namespaced: bool = False) -> Any:
    def cell(item: Any, _now: float) -> str:
        return ", ".join(
            f"{subject.namespace}/{subject.name}" if namespaced else subject.name
            for subject in item.subjects
            if subject.kind == kind
        )

    return cell


ROLE_BINDINGS = (
    NAME,
    Column("Role", "string", 0, lambda item, _now: f"{item.roleRef.kind}/{item.roleRef.name}"),
    AGE,
    Column("Users", "string", 1, _subjects_cell("User")),
    Column("Groups", "string", 1, _subjects_cell("Group")),
    Column("ServiceAccounts", "string", 1, _subjects_cell("ServiceAccount", namespaced=True)),
)


def _duration(item: Any, _now: float) -> str:
    if not item.spec.HasField("expirationSeconds"):
        return cells.NONE
    return cells.duration(item.spec.expirationSeconds)


def _condition(item: Any, _now: float) -> str:
    types = {condition.type for condition in item.status.conditions}
    words = [next((type_ for type_ in ("Denied", "Approved") if type_ in types), "Pending")]
    words += ["Failed"] * ("Failed" in types)
    words += ["Issued"] * bool(item.status.certificate)
    return ",".join(words)


CERTIFICATE_REQUESTS = (
    NAME,
    AGE,
    Column("SignerName", "string", 0, lambda item, _now: item.spec.signerName or cells.NONE),
    Column("Requestor", "string", 0, lambda item, _now: item.spec.username),
    Column("RequestedDuration", "string", 0, _duration),
    Column("Condition", "string", 0, _condition),
)
