"""The health rule of StoredImages: those that are lost, or that one failure would lose.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import RecoveryStep, shell_line
from holdfast.api.features.images import images
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis
from holdfast.control.planning.diagnosis.rules import HealthRules

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry


def register(rules: HealthRules) -> None:
    """Add the rule."""
    rules.add(images.RESOURCE, diagnose, condition=None)


def diagnose(_context: DiagnosisContext, entry: CacheEntry, _pods: object) -> Diagnosis:
    """Report missing copies. A control node that is down is a problem of its own."""
    image, status = entry.message.spec.image, entry.message.status
    diagnosis = Diagnosis(summary=f"{image} is on {', '.join(status.copies) or 'no control node'}")
    if not status.message:
        diagnosis.progress = "" if status.copies else "its layers are being copied or restored"
    elif not status.copies and images.STORE_UNUSABLE in status.message:
        steps = [
            RecoveryStep("as root on each control node, repair it", ("holdfast repair",)),
            RecoveryStep("if that does not help, rename the directory, and push again", ()),
        ]
        cause = f"no node can pull {image}: {status.message}"
        diagnosis.report("ImageStoreUnusable", cause, steps=steps)
    elif not status.copies:
        cause = f"no node can pull {image}: {status.message}"
        diagnosis.report("ImageLost", cause, steps=_steps_for_lost(entry))
    elif len(status.copies) == 1:
        diagnosis.report(
            "ImageNotReplicated", f"it has only one copy: {status.message}", blocks=False
        )
    else:
        diagnosis.note("ImageNotReplicated", f"a copy is missing: {status.message}")
    return diagnosis


def _steps_for_lost(entry: CacheEntry) -> list[RecoveryStep]:
    _, namespace, name = entry.key
    return [
        RecoveryStep("push or import it again, or add a backup repository that has it", ()),
        RecoveryStep(
            "give it up, and leave it only on the nodes that have it",
            (shell_line("holdfast", "delete", "storedimage", name, "-n", namespace),),
            erases=f"the StoredImage {namespace}/{name}",
        ),
    ]
