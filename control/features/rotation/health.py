"""Reports certificates that expire soon and do not renew themselves, and rotations that wait."""

from __future__ import annotations

from holdfast.api.advice.recovery_steps import RecoveryStep
from holdfast.api.features.rotation.rotations import TITLES, RotatedKey, RotationPhase
from holdfast.api.rpc.v1.rotation_pb2 import ListCredentialsReply
from holdfast.api.tls import expiry
from holdfast.api.values import times
from holdfast.control.access.ca import ADMIN
from holdfast.control.features.rotation.inventory import CA_WARNING_S, CredentialInventory
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis
from holdfast.control.planning.diagnosis.rules import HealthRules

STALLED_S = 1800
"""How long a phase may last, beyond the overlap that was asked for, before it is a problem."""


def diagnose(inventory: ListCredentialsReply, now: float) -> dict[str, Diagnosis]:
    """Return the problems, each under a name that stays the same while it lasts."""
    found: dict[str, Diagnosis] = {}
    for item in inventory.credentials:
        # Control nodes renew the administrator's file, whether or not anybody uses it afterwards.
        if not item.expires_soon or item.name == ADMIN.name:
            continue
        end = item.expires_at_s
        when = f"{'expires' if now < end else 'expired'} at {times.time_text(end)}"
        if item.kind == RotatedKey.CA:
            cause = f"the cluster's CA {when}, and every certificate with it"
            is_begun = any(
                rotation.key == RotatedKey.CA and rotation.phase != RotationPhase.COMPLETED
                for rotation in inventory.rotations
            )
            found.setdefault("ca", Diagnosis()).report(
                "CAExpiring",
                cause,
                "follow its rotation",
                "holdfast cluster certificates",
                steps=[] if is_begun else [RecoveryStep("replace it", (item.renewal,))],
                since=end - CA_WARNING_S,
            )
        else:
            cause = f'the {item.kind} certificate "{item.name}" {when}'
            found.setdefault(f"{item.kind}-certificates", Diagnosis()).report(
                "CertificateExpiring", cause, item.renewal, since=end - expiry.WARNING_S
            )
    for rotation in inventory.rotations:
        since = rotation.phase_since_s
        overlap_s = rotation.overlap_s if rotation.phase == RotationPhase.OVERLAPPING else 0
        reasons = ", ".join(wait.reason for wait in rotation.waits if wait.step)
        if reasons and now > since + overlap_s + STALLED_S:
            # Only administrators may see the names of what it waits for.
            cause = f"the rotation of {TITLES[rotation.key]} waits for: {reasons}"
            found.setdefault(f"{rotation.key}-rotation", Diagnosis()).report(
                "RotationStalled",
                cause,
                "see what to do",
                "holdfast cluster certificates",
                since=since,
            )
    return found


def _diagnose_cluster(context: DiagnosisContext) -> dict[str, Diagnosis]:
    inventory = context.find(CredentialInventory)
    return diagnose(inventory.read(), context.now) if inventory else {}


def register(rules: HealthRules) -> None:
    """Add the rule."""
    rules.cluster_rules.append(_diagnose_cluster)
