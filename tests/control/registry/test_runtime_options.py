"""Admission validates and limits the annotations for ulimits, devices and sysctls."""

import contextlib

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.objects.pods.runtime_options import (
    DEVICES,
    HOST_GATEWAY,
    PIDS_LIMIT,
    SYSCTLS,
    ULIMITS,
)
from tests.support.registry import deployment, pod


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
