"""Admission validates and limits the annotations for ulimits, devices and sysctls."""

import contextlib

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.objects.pods import volume_fills
from holdfast.api.objects.pods.runtime_options import (
    DEVICES,
    FILL_VOLUMES,
    HOST_GATEWAY,
    PIDS_LIMIT,
    SYSCTLS,
    ULIMITS,
)
from tests.support.registry import deployment, node, pod


def annotated(annotations, name="p", **options):
    message = pod(name, **options)
    message.metadata.annotations.update(annotations)
    for volume in ("tty", "scratch"):
        message.spec.containers[0].volumeMounts.add(name=volume, mountPath=f"/{volume}")
        source = message.spec.volumes.add(name=volume).volumeSource
        if volume == "tty" and DEVICES + "main" in annotations:
            source.hostPath.path = "/dev/ttyUSB0"
        else:
            source.emptyDir.SetInParent()
    return message


INVALID = [
    (ULIMITS + "other", "nofile=1", 'no container "other"'),
    (ULIMITS + "main", "files=1", "the name must be one of as, core"),
    (ULIMITS + "main", "nofile=-1:5", "soft limit must not be above"),
    (ULIMITS + "main", "nofile=many", "must be LIMIT or SOFT:HARD"),
    (ULIMITS + "main", "core=1,core=2", "no name repeats"),
    (PIDS_LIMIT + "main", "0", "a number from 1"),
    (DEVICES + "main", "scratch=rw", "must be a hostPath volume"),
    (DEVICES + "main", "tty=rx", "r, w and m"),
    (FILL_VOLUMES + "main", "/scratch", "must be PATH=image"),
    (FILL_VOLUMES + "main", "/etc=image", "mounts no volume there"),
    (FILL_VOLUMES + "main", "/scratch=seed:tty", 'no image volume "tty"'),
    (FILL_VOLUMES + "main", "/scratch=owner:4294967295:0", "an ID must be at most"),
    (SYSCTLS, "vm.swappiness=1", "the whole node"),
    (SYSCTLS, "net.core.somaxconn=1\n2", "the value must"),
    (HOST_GATEWAY, "a b", "a b: "),
]


async def test_an_invalid_option_is_rejected_also_if_the_spec_is_cached(env):
    await env.create("pods", annotated({}, "first"))
    for key, text, reason in INVALID:
        with pytest.raises(ApiError, match=rf"annotations\[{key}\](?s:.*){reason}"):
            await env.create("pods", annotated({key: text}))
    web = deployment()
    web.spec.template.metadata.annotations[SYSCTLS] = "net.core.somaxconn=1"
    web.spec.template.spec.hostNetwork = True
    with pytest.raises(ApiError, match="whose namespace the pod shares"):
        await env.create("deployments.apps", web)


async def test_baseline_allows_only_what_stays_inside_the_pod(env):
    namespace = env.copy("namespaces", "default", "")
    namespace.metadata.labels["pod-security.kubernetes.io/enforce"] = "baseline"
    await env.update("namespaces", namespace)
    for key, text, reason in (
        (DEVICES + "main", "tty=r", "hostPath volumes"),
        (ULIMITS + "main", "core=0,rtprio=0:1", r"options \(ulimit rtprio=0:1\)"),
        (ULIMITS + "main", "msgqueue=-1", "ulimit msgqueue"),
        (SYSCTLS, "kernel/shmmax=1", "sysctl kernel.shmmax"),
    ):
        with pytest.raises(ApiError, match=f"violates PodSecurity.*{reason}"):
            await env.create("pods", annotated({key: text}))
    usual = {
        ULIMITS + "main": "nofile=262144:1048576,memlock=-1",
        PIDS_LIMIT + "main": "100",
        FILL_VOLUMES + "main": "/scratch=image,/tty=owner:1:2",
        SYSCTLS: "net.core.somaxconn=8192,net.ipv6.conf.all.disable_ipv6=1",
        HOST_GATEWAY: "host.docker.internal",
    }
    await env.create("pods", annotated(usual))
    changed = env.copy("pods", "p")
    changed.metadata.annotations[ULIMITS + "main"] = "rtprio=99"
    with pytest.raises(ApiError, match="may not be added, removed or updated"):
        await env.update("pods", changed)
    with contextlib.suppress(ApiError):
        await env.update("pods", changed, "status")
    assert dict(env.get("pods", "p").metadata.annotations) == usual


@pytest.mark.parametrize(
    "source",
    [
        {"hostPath": {"path": "/srv"}},
        {"persistentVolumeClaim": {"claimName": "data", "readOnly": True}},
        {"emptyDir": {"medium": "Memory"}},
    ],
)
async def test_only_a_writable_claim_or_an_empty_dir_is_filled(env, source):
    message = annotated({FILL_VOLUMES + "main": "/scratch=image"})
    volume = message.spec.volumes[-1].volumeSource
    volume.CopyFrom(type(volume)(**source))
    with pytest.raises(ApiError, match="must be a claim that is not read-only"):
        await env.create("pods", message)


async def test_restricted_forbids_a_fill(env):
    namespace = env.copy("namespaces", "default", "")
    namespace.metadata.labels["pod-security.kubernetes.io/enforce"] = "restricted"
    await env.update("namespaces", namespace)
    with pytest.raises(ApiError, match='"main" must not have volumes filled as root'):
        await env.create("pods", annotated({FILL_VOLUMES + "main": "/scratch=image"}))


async def test_a_pod_cannot_name_a_node_that_would_not_fill_its_volumes(env):
    await env.create("nodes", node("n1"))
    filled = annotated({FILL_VOLUMES + "main": "/scratch=image"}, node="n1")
    with pytest.raises(ApiError, match=r"spec\.nodeName.*too old"):
        await env.create("pods", filled)
    upgraded = env.copy("nodes", "n1", "")
    upgraded.status.declaredFeatures.append(volume_fills.FEATURE)
    await env.update("nodes", upgraded, "status")
    await env.create("pods", filled)
