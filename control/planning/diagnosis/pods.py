"""The health rule of pods.

It combines the problem descriptions from `pod_problems` with the problems of the pod's claims, the
logs that show the cause, and hints for the user.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain, islice
from typing import TYPE_CHECKING

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.kinds.columns import pods as pod_columns
from holdfast.api.messages import copy_of
from holdfast.api.objects import (
    affinity,
    application_helpers,
    fault_events,
    listening_ports,
    probe_failures,
    readiness,
    requests,
    terminations,
)
from holdfast.api.objects.application_labels import is_application_pod
from holdfast.api.objects.listening_ports import PortWaitKind
from holdfast.api.objects.probe_failures import ProbeCause
from holdfast.api.objects.storage import claims
from holdfast.api.values import quantity
from holdfast.control.planning import event_history, pod_problems
from holdfast.control.planning.diagnosis import (
    evictions,
    generic,
    nodes,
    pod_states,
    signals,
    start_failures,
    storage,
)
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import (
    Diagnosis,
    LogSource,
    ProblemState,
    join_causes,
)
from holdfast.control.scheduler import intents
from holdfast.control.store.commands import Key

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry

EXPLAINED = (
    "BackOff",
    "Failed",
    "FailedScheduling",
    "NodeNotReady",
    "Unhealthy",
    *pod_problems.BEFORE_CONTAINERS,
    *signals.REASONS,
)
"""The reasons of warning Events to leave out, because `pod_problems` reports those problems."""
PULL_HINTS = (
    (
        ("401", "403", "unauthorized", "denied", "authorization"),
        "check the image's name; if the image is private, give the pod imagePullSecrets",
    ),
    (
        ("http response to https", "x509", "certificate"),
        "the registry uses plain HTTP or a private CA: an administrator must configure the nodes "
        "for it",
    ),
    (("not found", "manifest unknown"), "check the image's name and tag"),
    (
        ("connection refused", "no such host", "timeout", "unreachable", "dial tcp"),
        "check the registry's address, and that the node can reach it",
    ),
)
"""Words in an image pull error, and the hint for them. The first match wins."""
_ORPHAN_HINTS = {
    "OrphanedProcesses": "wait: the pod continues when these processes have ended",
    "UnkillableProcesses": "find out on the node what blocks these processes, such as a hung disk "
    "or mount, or reboot the node; do not force the pod's deletion",
}
"""The hint for each status reason of a pod that waits for processes which the runtime has lost."""
_PROBE_HINTS = {
    ProbeCause.OTHER_ADDRESS: "make the application bind to 0.0.0.0 (or :: for IPv6), because "
    "requests arrive at the pod's own address",
    ProbeCause.OTHER_PORT: "make the application listen on the expected port, which `holdfast "
    "deploy` passes in the variable PORT, or name the port that it uses (`--port`, or in the probe "
    "and the Service)",
    ProbeCause.HOST_REJECTED: "add the host to those that the application accepts, or name a "
    "health path (`--health-path`, or `health_path` in a Compose file)",
}
_PORT_WAIT_HINT = (
    "a new pod takes over once it listens on an address other than 127.0.0.1. If it is meant to "
    "use other ports, name them in `expose`. If it needs none, deploy it once with "
    "`healthcheck: {disable: true}`"
)
_FATAL_PROBE_HINT = (
    "check the probe's port, path or command; if the application needs longer to start, give it a "
    "startupProbe that allows for that"
)
UNSCHEDULED = "Unscheduled"
"""The reason for a pod that waits for the scheduler to find a node."""
COMPARED_MAX = 200
"""The most failing pods of one workload among which the one to report is chosen."""
ABSENT_NODES_MAX = 20
"""The most absent nodes that are compared with an unscheduled pod."""


def diagnose(
    context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry] = ()
) -> Diagnosis:
    """Examine a pod. Its first problem is the root cause and has its state; notices follow."""
    pod: core.Pod = entry.message
    is_placed = pod.spec.nodeName or readiness.pod_finished(pod)
    diagnosis = on_node(context, entry) if is_placed else _without_node(context, pod)
    since = context.once(lasting_since, entry)
    is_ready = pod.status.phase == "Succeeded" or pod_states.is_stable(context, pod)
    if since is not None and not diagnosis.problems:
        diagnosis.note("NotReady", "it is not ready")
    if not diagnosis.problems:
        diagnosis.progress = "" if is_ready else "it has only just started"
        return diagnosis
    if not is_ready and (pod.status.phase == "Failed" or pod_states.is_stuck(context, entry)):
        state = ProblemState.FAILED
    elif since is not None:
        state = ProblemState.LASTING
    else:
        state = ProblemState.NOTICE if is_ready else ProblemState.IN_PROGRESS
    diagnosis.update(state=ProblemState.NOTICE)
    problems, positions = diagnosis.problems, [0]
    if problems[0].subject == entry.key:  # An Event reports it, so the pod's own may be unrelated.
        positions += [index for index, item in enumerate(problems) if not item.subject][:1]
    for index in positions:
        problems[index] = replace(
            problems[index],
            state=state,
            since=since or 0.0,
            label=pod_columns.status(pod),
            detail=join_causes(problems),
            pod=entry,
            origins=(*problems[index].origins, *_origins(context, entry)),
            blocks=not is_ready,
            is_muted=since is None,
        )
    return diagnosis


def lasting_since(context: DiagnosisContext, entry: CacheEntry) -> float | None:
    """Return since when a pod needs attention, or None. It is much cheaper than `diagnose`."""
    since = pod_states.failing_since(context, entry)
    if since is None and readiness.pod_active(entry.message):
        reported = signals.diagnose(context, entry, as_server=False).lasting()
        return reported[0].since if reported else None
    return since


def representative(context: DiagnosisContext, failing: Iterable[CacheEntry]) -> CacheEntry | None:
    """Return the newest of some failing pods, preferring one that no node or claim explains."""
    newest = sorted(failing, key=lambda pod: -pod.created)[:COMPARED_MAX]
    newest = [pod for pod in newest if not _is_only_greedy(context, pod)] or newest
    # The unscheduled pods of one owner are alike, and comparing each with the nodes is slow.
    distinct = {pod.key if pod.message.spec.nodeName else pod.owner: pod for pod in newest}
    unexplained = (pod for pod in distinct.values() if not _origins(context, pod))
    return next(chain(unexplained, newest), None)


def _is_only_greedy(context: DiagnosisContext, entry: CacheEntry) -> bool:
    """Return whether a pod that needs attention has no fault that would raise an alert."""
    return pod_states.failing_since(context, entry) is None and all(
        problem.is_quiet for problem in signals.diagnose(context, entry, as_server=False).problems
    )


def _origins(context: DiagnosisContext, entry: CacheEntry) -> list[Key]:
    """Return the node or the unusable claims that may be why a pod fails."""
    pod: core.Pod = entry.message
    if pod_states.is_on_lost_node(context, pod) or _suffers_from_pressure(context, entry):
        return [Key("nodes", "", pod.spec.nodeName)]
    used = (context.get(claims.CLAIMS, entry.key.namespace, name) for name in claims.used_by(pod))
    unusable = [
        claim.key
        for claim in filter(None, used)
        if context.once(storage.diagnose_blockers, claim).lasting()
    ]
    return unusable if unusable or pod.spec.nodeName else _awaited_node(context, pod)


def _suffers_from_pressure(context: DiagnosisContext, entry: CacheEntry[core.Pod]) -> bool:
    """Return whether a shortage on a pod's node has evicted it, or leaves it no room to write."""
    node = context.cluster.get("nodes", "", entry.message.spec.nodeName)
    if node is None:
        return False
    if entry.message.status.reason == "Evicted":
        return nodes.has_pressure(node.message)
    if not readiness.is_true(node.message.status.conditions, "DiskPressure"):
        return False
    # The node passes on the errors of the kernel and the runtime only as text.
    errors = (pod_problems.mount_error(entry.message), *(e.message for e in context.events(entry)))
    return any("no space left" in error.lower() for error in errors) or any(
        problem.reason == fault_events.VOLUME_FULL
        for problem in signals.diagnose(context, entry, as_server=False).problems
    )


def _awaited_node(context: DiagnosisContext, pod: core.Pod) -> list[Key]:
    """Return an absent node that could take an unscheduled pod, if there is one."""
    absent, namespace = context.once(nodes.absent_nodes), pod.metadata.namespace
    used = (context.cluster.get(claims.CLAIMS, namespace, name) for name in claims.used_by(pod))
    if not absent or not all(used):
        return []
    holders, needed = storage.data_nodes(context, pod), requests.of_pod(pod)
    for key, node in islice(absent.items(), ABSENT_NODES_MAX):
        offered = requests.amounts(node.status.allocatable)
        if (
            holders <= {key.name}
            and affinity.matches_node(pod.spec, node.metadata.labels, key.name)
            and all(amount <= offered.get(name, 0) for name, amount in needed.items())
        ):
            return [key]
    return []


def _without_node(context: DiagnosisContext, pod: core.Pod) -> Diagnosis:
    diagnosis = Diagnosis()
    if reason := intents.skip_reason(pod):
        diagnosis.note("SchedulingSkipped", reason)
        return diagnosis
    add_claims(context, pod, diagnosis)
    scheduled = readiness.condition(pod.status.conditions, "PodScheduled")
    if scheduled is None or not scheduled.message:
        diagnosis.note(UNSCHEDULED, "the scheduler is about to place it")
    else:
        diagnosis.note(UNSCHEDULED, f"no node can take it: {scheduled.message}")
    return diagnosis


def on_node(context: DiagnosisContext, entry: CacheEntry) -> Diagnosis:
    """Examine a pod that has a node or has ended."""
    diagnosis, meta = _examine_on_node(context, entry), entry.message.metadata
    if diagnosis.problems and is_application_pod(meta.labels, meta.annotations):
        diagnosis.reword(partial(application_helpers.reword, entry.message))
    return diagnosis


def _examine_on_node(context: DiagnosisContext, entry: CacheEntry) -> Diagnosis:
    pod: core.Pod = entry.message
    node = _node(context, pod.spec.nodeName)
    events = context.events(entry)
    warnings = event_history.by_reason(item for item in events if not item.involvedObject.fieldPath)
    diagnosis = Diagnosis(pod_problems.describe(pod, node, warnings, events, context.now))
    reachable = node is not None and readiness.node_ready(node)
    if reachable and not readiness.pod_finished(pod) and pod.status.reason in _ORPHAN_HINTS:
        diagnosis = Diagnosis()  # The exits in its status have not really happened.
        diagnosis.note(pod.status.reason, f"on {pod.spec.nodeName}, {pod.status.message}")
        diagnosis.suggest(_ORPHAN_HINTS[pod.status.reason])
        return diagnosis
    if node is not None:
        name = node.metadata.name
        if (
            not reachable
            and not readiness.pod_finished(pod)
            and context.may_read("nodes", "", name)
        ):
            diagnosis.suggest("find out what is wrong with the node", f"holdfast why node/{name}")
        evictions.add_outlook(context, pod, node, diagnosis)  # what will happen to the pod next
    if reachable and readiness.pod_active(pod):
        _add_signals(context, entry, diagnosis)
    if not diagnosis.problems or pod.status.phase == "Succeeded":
        return diagnosis
    if _suffers_from_pressure(context, entry) and context.may_read("nodes", "", pod.spec.nodeName):
        hint = "find out what its node is short of"
        diagnosis.suggest(hint, f"holdfast why node/{pod.spec.nodeName}")
    if readiness.pod_active(pod) and not readiness.pod_ready(pod):
        add_claims(context, pod, diagnosis)
    generic.add_warnings(context, entry, diagnosis, EXPLAINED)
    if reachable and pod_problems.mount_error(pod):
        return diagnosis
    if reachable and not pod.metadata.HasField("deletionTimestamp"):
        specs = {item.name: item for item in (*pod.spec.initContainers, *pod.spec.containers)}
        for status in terminations.statuses_to_blame(pod):
            if status.name in specs:
                _add_container_hints(context, entry, specs[status.name], status, diagnosis)
    return diagnosis


def _add_signals(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Add the faults that only Events report. Those that can make the pod fail come first."""
    causes = signals.diagnose(context, entry, as_server=False).problems
    if causes and pod_states.failing_since(context, entry) is not None:
        causes = [cause for cause in causes if not cause.is_quiet]
    reported = signals.diagnose(context, entry)
    diagnosis.problems = [*dict.fromkeys((*causes, *diagnosis.problems, *reported.problems))]
    for hint in reported.hints:
        diagnosis.suggest(*hint)


def add_claims(context: DiagnosisContext, pod: core.Pod, diagnosis: Diagnosis) -> None:
    """Add what keeps a pod from using its claims."""
    namespace = pod.metadata.namespace
    for name in claims.used_by(pod):
        entry = context.get(claims.CLAIMS, namespace, name)
        if entry is not None:
            claim_diagnosis = storage.diagnose_blockers(context, entry)
            diagnosis.problems += [
                problem.about(f"persistentvolumeclaim/{name}", subject=entry.key)
                for problem in claim_diagnosis.problems
            ]
            for hint in claim_diagnosis.hints:
                diagnosis.suggest(*hint)
        elif context.is_missing(claims.CLAIMS, namespace, name):
            for add_advice in context.rules.missing_claims:
                add_advice(context, namespace, name, diagnosis)
            diagnosis.suggest(f'create the claim "{name}", or correct the claimName in the pod')


def _node(context: DiagnosisContext, name: str) -> core.Node | None:
    """Return the pod's node, without its condition messages if the caller may not read it.

    Such a caller learns only the node's state, which the pod's Events disclose too.
    """
    entry = context.cluster.get("nodes", "", name)
    if entry is None or context.may_read("nodes", "", name) or readiness.node_ready(entry.message):
        return entry.message if entry is not None else None
    node: core.Node = copy_of(entry.message)
    for condition in node.status.conditions:
        condition.ClearField("message")
    return node


def _add_container_hints(
    context: DiagnosisContext,
    entry: CacheEntry,
    container: core.Container,
    status: core.ContainerStatus,
    diagnosis: Diagnosis,
) -> None:
    """Add the hints and the log for one container."""
    pod: core.Pod = entry.message
    waiting = status.state.waiting
    if waiting.reason in pod_problems.IMAGES:
        _add_pull_hint(waiting, diagnosis)
        return
    if waiting.reason == "CreateContainerConfigError":
        diagnosis.suggest("create what is missing, or correct the container's env; it then starts")
    if waiting.reason == "CreateContainerError" and (
        hint := start_failures.hint(status.name, waiting.message)
    ):
        diagnosis.suggest(hint)
    running, terminated = status.state.HasField("running"), status.state.HasField("terminated")
    termination = status.state.terminated if terminated else status.lastState.terminated
    probe = pod_problems.find_fatal_probe(status, container, context.events(entry), context.now)
    if terminated and not termination.exitCode and not probe:
        return
    failed = terminated or pod_problems.is_restarting(status, context.now)
    if termination.reason != "StartError" and (failed or (running and (probe or not status.ready))):
        diagnosis.logs.append(
            LogSource(*entry.key[1:], status.name, previous=failed and not terminated)
        )
    message = "" if status.ready else pod_problems.unready_message(status, context.events(entry))
    hints = [_PROBE_HINTS[cause] for cause in probe_failures.causes_in(message)]
    if (
        running
        and (wait := listening_ports.wait_of(pod))
        and listening_ports.obstacle(pod, status.name)
    ):
        hints = (
            []
            if wait.kind in (PortWaitKind.FIRST, PortWaitKind.INITIALIZING)
            else [_PORT_WAIT_HINT]
        )
    if probe and not (failed and termination.reason == "OOMKilled"):
        hints = hints or [_FATAL_PROBE_HINT]
    elif failed:
        hints.append(_exit_hint(pod, container, termination))
    for hint in filter(None, hints):
        diagnosis.suggest(hint)


def _exit_hint(
    pod: core.Pod, container: core.Container, termination: core.ContainerStateTerminated
) -> str:
    """Return what to do about the way in which a container ended, or ""."""
    name = container.name
    if termination.reason == "OOMKilled":
        limit = container.resources.limits.get("memory")
        current_limit = f" (now {quantity.in_binary(limit.string)})" if limit is not None else ""
        return f"raise the memory limit of container {name}{current_limit}"
    if termination.reason == "StartError" or terminations.is_exec_failure(termination.message):
        fallback = f"check the command, the mounts and the securityContext of container {name}"
        return start_failures.hint(name, termination.message) or fallback
    if not termination.exitCode and pod.spec.restartPolicy == "Always":
        return "keep the container's main process in the foreground, or run work that ends as a Job"
    return ""


def _add_pull_hint(waiting: core.ContainerStateWaiting, diagnosis: Diagnosis) -> None:
    if waiting.reason == "ErrImageNeverPull":
        diagnosis.suggest("import the image on the node, or change imagePullPolicy from Never")
        return
    cause = pod_problems.pull_error(waiting).lower()
    for words, hint in PULL_HINTS:
        # Whole words only, not the parts of an address or of an image's name.
        if any(re.search(rf"(?<![\w.:/-]){word}\b(?![.:/]\w)", cause) for word in words):
            diagnosis.suggest(hint)
            return
