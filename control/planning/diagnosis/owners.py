"""The health rules of workloads: what blocks their pods or rollouts, and when a CronJob runs.

Any failing pod is a lasting problem of its workload, but only the pods of the present revision
keep it from being ready. Pods are named only if the caller may list them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError
from holdfast.api.kinds.cells import duration
from holdfast.api.objects import cron_jobs, readiness, run_states, terminations
from holdfast.api.objects.rollouts import OLD_POD_STOPPING, ROLLED_BACK, format_duration
from holdfast.api.values import cron
from holdfast.control.cache.indexes import OWNER
from holdfast.control.controllers import stop_orders
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis import controllers, cron_runs, pod_states, revisions
from holdfast.control.planning.diagnosis import pods as pod_rule
from holdfast.control.planning.diagnosis.context import GRACE_S, DiagnosisContext
from holdfast.control.planning.diagnosis.result import (
    Diagnosis,
    LogSource,
    ProblemState,
    first_of,
    join_causes,
)
from holdfast.system.text.phrases import format_count

if TYPE_CHECKING:
    from holdfast.api.batch.v1.batch_pb2 import CronJob, Job
    from holdfast.control.cache import CacheEntry

PODS_MISSING = "PodsMissing"
"""The reason for a shortfall of ready pods that nothing else explains."""


def owned_pods(context: DiagnosisContext, entry: CacheEntry) -> Iterator[CacheEntry | None]:
    """Yield a workload's pods that may have a problem, and None for each pod that is skipped.

    Each None gives the caller a chance to pause a long search. Succeeded pods are skipped, and a
    completed Job yields nothing, because its failed pods no longer matter. Neither do pods that
    ended with their node, unless that made a Job fail.
    """
    conditions = entry.message.status.conditions
    if context.may("list", "pods", entry.key.namespace) and not (
        readiness.is_true(conditions, "Complete")
    ):
        replaces_pods = not readiness.is_true(conditions, "Failed")
        for pod in workloads.pods_of(context.cluster, entry):
            is_replaced = replaces_pods and terminations.ended_with_node(pod.message)
            yield None if is_replaced or pod.message.status.phase == "Succeeded" else pod


def diagnose_replicated(
    context: DiagnosisContext, entry: CacheEntry, pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Examine a Deployment, ReplicaSet, ReplicationController, StatefulSet or DaemonSet."""
    diagnosis, workload = _describe(context, entry), entry.message
    wanted, ready, _ = workloads.pod_counts(entry)
    diagnosis.summary = (
        f"{ready} of {format_count(wanted, 'pod')} {'is' if wanted == 1 else 'are'} ready"
    )
    try:
        diagnosis.progress = revisions.progress_of(entry)
    except ApiError as error:
        diagnosis.progress = error.message
    _inherit_failure(context, entry, diagnosis)
    _check_lost_replicas(context, entry, diagnosis)
    if not context.is_survey or diagnosis.progress or diagnosis.problems or diagnosis.inherited:
        creator, current = revisions.current_revision(context, entry)
        unstable = [pod for pod in current if not pod_states.is_stable(context, pod.message)]
        is_idle = bool(diagnosis.progress) and not unstable
        _check_rejection(context, entry, creator, diagnosis, blocks=is_idle)
        _check_deadline(context, entry, diagnosis)
        _inherit_obstacle(context, unstable, diagnosis)
        _suggest_undo(context, entry, unstable, diagnosis)
        if is_idle:
            _check_old_pods(context, entry, diagnosis)
            diagnosis.update("Paused", state=context.failed_after(), is_muted=True)
        elif unstable and not diagnosis.progress:
            diagnosis.progress = "its pods have only just started"
    if workload.status.observedGeneration < workload.metadata.generation:
        diagnosis.await_controller()
    # If a pod is not ready, that pod's own diagnosis explains the shortfall.
    is_short = ready < wanted and not diagnosis.problems
    if is_short and all(readiness.pod_ready(pod.message) for pod in pods):
        diagnosis.note(PODS_MISSING, f"only {diagnosis.summary} so far")
    return diagnosis


def diagnose_job(
    context: DiagnosisContext, entry: CacheEntry[Job], pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Examine a Job, which is ready once it is complete. Its backoff limit handles crashes."""
    diagnosis, status = _describe(context, entry), entry.message.status
    diagnosis.summary = f"it has {format_count(status.active, 'active pod')}"
    diagnosis.summary += f", and {status.succeeded} succeeded" if status.succeeded else ""
    if _has_condition(entry, "Failed"):
        owned = context.by_index("pods", OWNER, entry.message.metadata.uid)
        diagnosis.update(
            "Failed",
            reason="JobFailed",
            state=ProblemState.FAILED,
            since=revisions.last_transition(entry),
            detail=readiness.condition(status.conditions, "Failed").message,
            pod=next(
                (pod for pod in reversed(owned) if pod.message.status.phase == "Failed"), None
            ),
        )
        if all(pod.is_deleting for pod in pods):
            diagnosis.failed_job = entry
    elif not _has_condition(entry, "Complete"):
        diagnosis.progress = join_causes(diagnosis.problems) or "it has not completed yet"
        active = [pod for pod in context.suspects_of(entry) if readiness.pod_active(pod.message)]
        unready = [pod for pod in active if not readiness.pod_ready(pod.message)]
        _check_rejection(context, entry, entry, diagnosis, blocks=not (active or status.active))
        _inherit_failure(context, entry, diagnosis)
        _inherit_obstacle(context, unready, diagnosis, may_crash=True)
    return diagnosis


def _describe(context: DiagnosisContext, entry: CacheEntry) -> Diagnosis:
    return Diagnosis(workloads.describe(context, entry, controllers.creation_error(context, entry)))


def fail_rollout(entry: CacheEntry, diagnosis: Diagnosis, reason: str) -> None:
    """Make a problem the failure of a rollout. A failing pod, if there is one, is its origin."""
    diagnosis.update(
        reason,
        state=ProblemState.FAILED,
        since=revisions.last_transition(entry),
        detail=diagnosis.progress,
        headline=diagnosis.progress,
        origins=tuple(problem.pod.key for problem in diagnosis.inherited if problem.pod),
    )


def _check_lost_replicas(
    context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis
) -> None:
    """Show the log of a pod that has failed for good, and how to start it again."""
    is_deployment = entry.key.resource == workloads.DEPLOYMENTS
    if not is_deployment or (failure := run_states.failure_of(entry.message)) is None:
        return
    _, namespace, name = entry.key
    since = revisions.last_transition(entry)
    diagnosis.update(workloads.REPLICA_FAILED, state=ProblemState.FAILED, since=since)
    if context.get("pods", namespace, failure.pod) is not None:
        diagnosis.logs.append(LogSource(namespace, failure.pod, failure.container, previous=False))
    replicas = failure.replicas + failure.lost
    command = f"holdfast scale deployment/{name} --replicas {replicas} -n {namespace}"
    diagnosis.suggest("start it again, as `compose up` and `deploy` also do", command)


def _check_old_pods(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Name the long grace period that a Deployment without pods is waiting out."""
    is_deployment = entry.key.resource == workloads.DEPLOYMENTS
    if not is_deployment or entry.message.status.replicas or entry.message.spec.paused:
        return
    sets = [each.message for each in revisions.revisions_of(context.cluster, entry)]
    for _, pod in stop_orders.leaving_pods(context.cluster, sets):
        since, grace_s = stop_orders.stopping_since(pod), pod.metadata.deletionGracePeriodSeconds
        if since + 1.5 * stop_orders.HEAD_START_S <= context.now < since + grace_s:
            cause = f"it waits for its old pod to finish, for at most {format_duration(grace_s)}"
            diagnosis.report(OLD_POD_STOPPING, cause, state=ProblemState.IN_PROGRESS)
            return


def _check_deadline(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    spec, status, reason = entry.message.spec, entry.message.status, "ProgressDeadlineExceeded"
    progressing = readiness.condition(status.conditions, "Progressing")
    if progressing is None or progressing.reason != reason or _has_condition(entry, ROLLED_BACK):
        return
    diagnosis.note(reason, f"its rollout made no progress for {spec.progressDeadlineSeconds} s")
    if step := revisions.undo_step(context.cluster, entry):
        diagnosis.propose(reason, step)
    if revisions.has_failed(entry):
        fail_rollout(entry, diagnosis, reason)


def _suggest_undo(
    context: DiagnosisContext, entry: CacheEntry, new: Sequence[CacheEntry], diagnosis: Diagnosis
) -> None:
    """Show the way back once a new pod fails by itself, since the deadline is minutes away."""
    is_failing = any(
        problem.pod in new and not (problem.is_quiet or problem.origins)
        for problem in diagnosis.lasting()
    )
    if not is_failing or any(problem.steps for problem in diagnosis.problems):
        return
    if step := revisions.undo_step(context.cluster, entry):
        diagnosis.note("NewPodsFailing", "its rollout cannot finish, because the new pods fail")
        diagnosis.propose("NewPodsFailing", step)


def _check_rejection(
    context: DiagnosisContext,
    entry: CacheEntry,
    creator: CacheEntry,
    diagnosis: Diagnosis,
    *,
    blocks: bool,
) -> None:
    """Decide the state of the problem that a quota or a policy rejects a workload's pods."""
    reasons, namespace = {problem.reason for problem in diagnosis.problems}, entry.key.namespace
    if reasons.isdisjoint(workloads.REJECTIONS):
        return
    if workloads.QUOTA_EXCEEDED in reasons:
        command = f"holdfast describe resourcequota -n {namespace}"
        diagnosis.suggest("compare what the pods request with the namespace's quota", command)
    # A rolling update at the edge of a quota is rejected at every step, and still advances.
    pods = [pod.message for pod in workloads.pods_of(context.cluster, entry)]
    since, state = revisions.last_transition(entry), ProblemState.IN_PROGRESS
    ready_s = getattr(entry.message.spec, "minReadySeconds", 0)
    if all(
        readiness.pod_finished(pod) or (readiness.pod_active(pod) and readiness.pod_ready(pod))
        for pod in pods
    ):
        state = context.lasting_after(since + ready_s)
    blocks = blocks and bool(workloads.rejection_reason(context, creator))
    if blocks and not context.has_terminating_pods(namespace):
        created = context.cluster.by_index("pods", OWNER, creator.message.metadata.uid)
        changes = (item for pod in created for item in pod.message.status.conditions)
        changed_at = max([since, *(item.lastTransitionTime.seconds for item in changes)])
        if context.has_lasted(changed_at + ready_s, 1.5 * GRACE_S):
            state = ProblemState.FAILED
    diagnosis.update(*workloads.REJECTIONS, state=state, since=since, blocks=blocks)


def _inherit_failure(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Add the problem of one failing pod, of any revision."""
    namespace, uid = entry.key.namespace, entry.message.metadata.uid
    if not context.may("list", "pods", namespace) or (
        context.is_survey and not context.suspects_in(namespace)
    ):
        return
    children = workloads.JOBS if entry.key.resource == workloads.CRON_JOBS else workloads.SETS
    failing = {
        pod: since
        for owner in (entry, *context.cluster.by_index(children, OWNER, uid))
        for pod in context.suspects_of(owner)
        if (context.is_survey or pod_states.is_suspect(pod.message, context.now))
        and (since := context.once(pod_rule.lasting_since, pod)) is not None
    }
    pod = pod_rule.representative(context, failing)
    if pod and (problem := first_of(context.once(context.rules.examine, pod).lasting())):
        oldest_at = min(item.message.metadata.creationTimestamp.seconds for item in failing)
        # New pods may only be slow to start, which does no harm while others serve.
        is_quiet = problem.is_quiet or (
            problem.reason == "ProbeNotPassed"
            and context.now < oldest_at + pod_states.START_S
            and workloads.pod_counts(entry)[1] > 0
        )
        diagnosis.inherited.append(
            replace(problem, since=min(failing.values()), blocks=False, is_quiet=is_quiet)
        )


def _inherit_obstacle(
    context: DiagnosisContext,
    unready: Sequence[CacheEntry],
    diagnosis: Diagnosis,
    *,
    may_crash: bool = False,
) -> None:
    """Add what keeps the worst of these pods from being ready. A survey does not need that."""
    if (
        not unready
        or context.is_survey
        or not context.may("list", "pods", unready[0].key.namespace)
    ):
        return
    stuck = next(
        (pod for pod in unready if pod_states.is_stuck(context, pod, may_crash=may_crash)), None
    )
    pod = stuck or min(unready, key=lambda pod: (readiness.pod_ready(pod.message), pod.created))
    if problem := context.once(context.rules.examine, pod).obstacle():
        state = ProblemState.FAILED if stuck else ProblemState.IN_PROGRESS
        # `_inherit_failure` has added the problem that needs attention.
        diagnosis.inherited.append(
            problem.about(f"pod {pod.key.name}", state=state, pod=pod, is_muted=True)
        )


def cron_job(
    context: DiagnosisContext, entry: CacheEntry[CronJob], _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Examine a CronJob, its running Jobs, and its last Job if that one failed."""
    diagnosis = Diagnosis(workloads.describe(context, entry))
    spec, status = entry.message.spec, entry.message.status
    jobs = sorted(
        context.by_index(workloads.JOBS, OWNER, entry.message.metadata.uid),
        key=lambda job: job.created,
    )
    if not spec.suspend:
        _inherit_last_run(context, entry, jobs, diagnosis)
    if not diagnosis.inherited:
        _inherit_failure(context, entry, diagnosis)
    if not spec.suspend:
        cron_runs.check_runs(context, entry, diagnosis)
    if context.is_brief:
        return diagnosis
    finished = [
        job for job in jobs if _has_condition(job, "Complete") or _has_condition(job, "Failed")
    ]
    diagnosis.related = [job for job in finished[-1:] if _has_condition(job, "Failed")]
    diagnosis.related += [job for job in jobs if job not in finished]
    schedule, zone = cron.parse(spec.schedule), cron.zone(spec.timeZone)
    last_run_at = cron_jobs.due_after(entry.message)
    due = schedule.latest(last_run_at, context.now - cron_runs.LATE_S, zone)
    upcoming = schedule.after((due or last_run_at) if schedule.every_s else context.now, zone)
    if upcoming is None:
        diagnosis.note("NoFutureRun", f'its schedule "{spec.schedule}" matches no future date')
        return diagnosis
    diagnosis.summary = f"its next run is in {duration(max(0.0, upcoming - context.now))}"
    if succeeded_at := status.lastSuccessfulTime.seconds:
        diagnosis.summary += f"; it last succeeded {context.ago(succeeded_at)}"
    return diagnosis


def _inherit_last_run(
    context: DiagnosisContext,
    entry: CacheEntry[CronJob],
    jobs: Sequence[CacheEntry],
    diagnosis: Diagnosis,
) -> None:
    """Add the failure of the newest finished Job, or the own problem of a later one."""
    for job in reversed(jobs):
        if _has_condition(job, "Complete"):
            return
        for problem in context.rules.examine(context, job).problems:
            if not problem.needs_attention:
                continue
            # The successful Job may have been deleted already.
            is_over = entry.message.status.lastSuccessfulTime.seconds >= problem.since
            if not (is_over and _has_condition(job, "Failed")):
                diagnosis.inherited.append(problem.about(f"job/{job.key.name}", blocks=False))
            return


def _has_condition(job: CacheEntry, condition: str) -> bool:
    return readiness.is_true(job.message.status.conditions, condition)
