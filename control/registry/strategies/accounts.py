"""What a new pod has from its service account. Pure module.

As Kubernetes' ServiceAccount admission. It happens before pods of one template share a validation,
so what an account gives is part of the template that is compared.
"""

from __future__ import annotations

from holdfast.api import release
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.pods import mirrors
from holdfast.api.objects.pods.defaults import SERVICE_ACCOUNT
from holdfast.api.objects.storage import tokens
from holdfast.control.cache.indexes import LACKS
from holdfast.control.registry.drafts import Situation, View
from holdfast.control.store import formats


def completed(pod: core.Pod, namespace: str, view: View) -> core.Pod:
    """The pod with its account's imagePullSecrets when it names none, and without a token when
    the account says so and the pod nothing; a copy if that changes it. A mirror has neither: its
    node would get the right to read them."""
    spec = pod.spec
    says = spec.HasField("automountServiceAccountToken")
    if (spec.imagePullSecrets and says) or mirrors.is_mirror(pod):
        return pod
    name = spec.serviceAccountName or spec.serviceAccount or SERVICE_ACCOUNT
    entry = view.get("serviceaccounts", namespace, name)
    if entry is None:
        return pod
    account = entry.message
    secrets = [] if spec.imagePullSecrets else account.imagePullSecrets
    declines = account.HasField("automountServiceAccountToken") and not (
        says or account.automountServiceAccountToken
    )
    if not secrets and not declines:
        return pod
    whole = core.Pod()
    whole.CopyFrom(pod)
    whole.spec.imagePullSecrets.extend(secrets)
    if declines:
        whole.spec.automountServiceAccountToken = False
    return whole


def is_volume_due(situation: Situation) -> bool:
    """Whether new pods get the volume of their token: where a client or whoever changes them in
    admission is shown them, once every agent knows it. The first release's refuse such pods."""
    if situation.caller.is_controller and not situation.showing:
        return False
    view = situation.view
    row = view.get(*formats.KEY)
    if formats.written(row.data if row else None) == release.FIRST:  # a machine may still go back
        return False
    return bool(view.count("nodes")) and not view.by_index("nodes", LACKS, tokens.FEATURE)


def with_volume(pod: core.Pod, *, is_due: bool) -> core.Pod:
    """The pod with that volume, as a copy. One that has it gets the mounts in any case: a webhook
    may have added a container."""
    if not (is_due or tokens.are_declared(pod.spec)) or mirrors.is_mirror(pod):
        return pod
    whole = core.Pod()
    whole.CopyFrom(pod)
    tokens.declare(whole.spec)
    return whole
