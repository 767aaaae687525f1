"""The health rule that reports a rewind.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.advice.recovery_steps import RecoveryStep, shell_line
from holdfast.control.features.rewinds import notices
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis
from holdfast.control.planning.diagnosis.rules import HealthRules


def register(rules: HealthRules) -> None:
    """Add the rule."""
    rules.cluster_rules.append(diagnose)


def diagnose(context: DiagnosisContext) -> dict[str, Diagnosis]:
    """Report a rewind until someone has acknowledged it."""
    if (notice := notices.current(context.cluster, context.now)) is None:
        return {}
    cause, text = notices.describe(notice), "apply the lost changes again"
    if (unconfirmed := context.find(notices.UnconfirmedNodes)) and unconfirmed.names:
        cause += (
            f"; no pod of a StatefulSet starts, because {notices.describe_wait(unconfirmed.names)}"
        )
        text += ", wait for those nodes or make sure that they are off"
    annotation = f"{notices.ACKNOWLEDGED}={notice.kept}"
    command = ("holdfast", "annotate", "namespace", notices.NAMESPACE, annotation, "--overwrite")
    step = RecoveryStep(f"{text}, and then end this notice", (shell_line(*command),))
    diagnosis = Diagnosis()
    diagnosis.report(notices.REASON, cause, steps=[step], since=notice.noticed_at, label="Rewound")
    return {"history": diagnosis}
