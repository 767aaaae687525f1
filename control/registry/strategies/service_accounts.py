"""Applies a ServiceAccount's settings to a new pod, like Kubernetes' ServiceAccount admission.

This runs before the pod is looked up in the cache of validated pod specs (`spec_cache`), so what
the account adds is part of the cache key.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.pods import mirrors
from holdfast.api.objects.pods.defaults import SERVICE_ACCOUNT
from holdfast.api.objects.storage import tokens
from holdfast.control.registry.drafts import RegistryView, RequestContext


def apply_account(pod: core.Pod, namespace: str, view: RegistryView) -> core.Pod:
    """Return the pod with its account's settings, as a copy if they change it.

    A pod without imagePullSecrets gets the account's. It gets no token if the account opts out and
    the pod does not set automountServiceAccountToken. A mirror pod gets nothing, because its node
    would gain the right to read the secrets.
    """
    spec = pod.spec
    sets_automount = spec.HasField("automountServiceAccountToken")
    if (spec.imagePullSecrets and sets_automount) or mirrors.is_mirror(pod):
        return pod
    name = spec.serviceAccountName or spec.serviceAccount or SERVICE_ACCOUNT
    entry = view.get("serviceaccounts", namespace, name)
    if entry is None:
        return pod
    account = entry.message
    secrets = [] if spec.imagePullSecrets else account.imagePullSecrets
    opts_out = account.HasField("automountServiceAccountToken") and not (
        sets_automount or account.automountServiceAccountToken
    )
    if not secrets and not opts_out:
        return pod
    updated = core.Pod()
    updated.CopyFrom(pod)
    updated.spec.imagePullSecrets.extend(secrets)
    if opts_out:
        updated.spec.automountServiceAccountToken = False
    return updated


def needs_token_volume(context: RequestContext) -> bool:
    """Return whether new pods get the token volume in their spec.

    Pods from built-in controllers get it only when they are about to go through mutating admission.
    A pod without the volume still gets a token unless it opts out, because its node mounts the
    token files anyway.
    """
    return context.for_mutation or not context.caller.is_controller


def with_token_volume(pod: core.Pod, *, is_due: bool) -> core.Pod:
    """Return the pod with the token volume and its mounts, as a copy if they are added.

    `is_due` says whether the pod needs the volume: pass the result of `needs_token_volume`. It is
    unrelated to token renewal. A pod that already has the volume always gets the mounts, because a
    webhook may have added a container.
    """
    if not (is_due or tokens.are_declared(pod.spec)) or mirrors.is_mirror(pod):
        return pod
    updated = core.Pod()
    updated.CopyFrom(pod)
    tokens.add_token_volume(updated.spec)
    return updated
