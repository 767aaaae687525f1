"""Scenarios that check volumes from inside containers.

Each scenario is an integration test that takes a one-node cluster with real containers as `world`.
Run them with `python -m tests.integration.node.volumes DIR NAME…`, where each NAME is a scenario
function, such as `parts` for subPath mounts. To show that a mount is read-only, a container tries
to write to it, and prints "fixed" if the write fails.
"""

from __future__ import annotations

import asyncio
import base64
import json
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.node.volumes import mountpoints
from holdfast.runtime.interface import ImageMount
from tests.integration.node import scenarios
from tests.integration.node.harness import (
    IMAGE,
    ScenarioCluster,
    container,
    first_container,
    pod,
    ready,
    until,
)


def _mount(name: str, path: str, **fields: Any) -> dict[str, Any]:
    return {"name": name, "mountPath": path, **fields}


async def parts(world: ScenarioCluster) -> None:
    """subPath mounts directories, files and ConfigMap keys, but no symlink out of the volume."""
    await world.create(
        {"kind": "ConfigMap", "apiVersion": "v1", "metadata": {"name": "parts"}, "data": {"k": "v"}}
    )
    setup = container(
        "plant",
        "mkdir /all/in; echo in > /all/in/file; ln -s in /all/link; ln -s /etc /all/out",
        volumeMounts=[_mount("data", "/all")],
    )
    main = container(
        script="cat /link/file /file /key; ls -d /made /own; touch /key || echo fixed",
        env=[{"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}],
        volumeMounts=[
            _mount("data", "/link", subPath="link"),
            _mount("data", "/file", subPath="in/file"),
            _mount("data", "/made", subPath="new/made"),
            _mount("data", "/own", subPathExpr="$(POD)"),
            _mount("config", "/key", subPath="k"),
        ],
    )
    escaping = container("out", volumeMounts=[_mount("data", "/etc", subPath="out")])
    volumes = [{"name": "data", "emptyDir": {}}, {"name": "config", "configMap": {"name": "parts"}}]
    spec = {"volumes": volumes, "initContainers": [setup], "restartPolicy": "Never"}
    await world.create(pod("parts", main, escaping, **spec))

    def settled(current: core.Pod) -> bool:
        states = {status.name: status.state for status in current.status.containerStatuses}
        return "main" in states and (
            states["main"].HasField("terminated")
            and states["out"].waiting.reason == "CreateContainerConfigError"
        )

    current = await world.wait_for_pod("parts", settled, "finished, with the symlink rejected")
    assert world.stdout(current) == "in\nin\nv/made\n/own\nfixed\n"
    out_status = next(status for status in current.status.containerStatuses if status.name == "out")
    assert "leads out of the volume" in out_status.state.waiting.message
    await world.client.delete("pods", "parts", "default")
    await world.wait_deleted("parts")
    assert not world.leftovers(current)


async def propagation(world: ScenarioCluster) -> None:
    """With mount propagation, the host and another pod see what one pod mounts."""
    shared = world.directory / "shared"
    shared.mkdir()

    async def run(*command: str) -> None:
        await asyncio.to_thread(subprocess.run, command, check=True)

    await run("mount", "-t", "tmpfs", "tmpfs", str(shared))
    try:
        await run("mount", "--make-shared", str(shared))
        (shared / "inner").mkdir()
        volumes = [{"name": "v", "hostPath": {"path": str(shared)}}]
        wait_script = "until cat /v/inner/file 2> /dev/null; do sleep 0.1; done"
        mounts = [_mount("v", "/v", mountPropagation="HostToContainer", readOnly=True)]
        reader = container(script=wait_script, volumeMounts=mounts)
        await world.create(pod("sees", reader, volumes=volumes, restartPolicy="Never"))
        await world.wait_for_pod("sees", lambda p: p.status.phase == "Running", "running")
        # The file appears by a rename, or the reader could find it while it is still empty.
        write = "echo inside > /v/inner/new && mv /v/inner/new /v/inner/file"
        mounter = container(
            script=f"mount -t tmpfs tmpfs /v/inner && {write}; exec /serve",
            securityContext={"privileged": True},
            volumeMounts=[_mount("v", "/v", mountPropagation="Bidirectional")],
        )
        await world.create(pod("mounts", mounter, volumes=volumes))
        current = await world.wait_for_pod("sees", lambda p: p.status.phase == "Succeeded", "done")
        assert world.stdout(current) == "inside\n", (world.log(current), current.status)
        assert (shared / "inner" / "file").read_text() == "inside\n"
        for name in ("sees", "mounts"):
            await world.client.delete("pods", name, "default")
            await world.wait_deleted(name)
    finally:
        await run("umount", "--recursive", str(shared))


async def projected(world: ScenarioCluster) -> None:
    """Projected and downward API volumes contain the data of their sources."""
    metadata = {"name": "projected"}
    await world.create(
        {
            "kind": "ConfigMap",
            "apiVersion": "v1",
            "metadata": metadata,
            "data": {"a": "1", "b": "2"},
        }
    )
    secret = {"kind": "Secret", "apiVersion": "v1", "metadata": metadata}
    await world.create({**secret, "stringData": {"password": "hunter2"}})
    labels = {"path": "labels", "fieldRef": {"fieldPath": "metadata.labels"}}
    limit = {"resource": "limits.memory", "containerName": "main", "divisor": "1Mi"}
    sources = [
        {"configMap": {**metadata, "items": [{"key": "b", "path": "deep/b"}]}},
        {"secret": {**metadata, "items": [{"key": "password", "path": "p", "mode": 0o400}]}},
        {"secret": {"name": "none", "optional": True}},
        {"downwardAPI": {"items": [labels, {"path": "limit", "resourceFieldRef": limit}]}},
    ]
    main = container(
        script="cd /all; ls; cat deep/b p labels limit; echo; stat -Lc %a p; cat /own/name",
        volumeMounts=[_mount("all", "/all"), _mount("own", "/own")],
        resources={"limits": {"memory": "64Mi"}},
    )
    downward_api = {"items": [{"path": "name", "fieldRef": {"fieldPath": "metadata.name"}}]}
    volumes = [
        {"name": "all", "projected": {"sources": sources}},
        {"name": "own", "downwardAPI": downward_api},
    ]
    manifest = pod("projected", main, volumes=volumes, restartPolicy="Never")
    manifest["metadata"]["labels"] = {"app": "web"}
    await world.create(manifest)
    current = await world.wait_for_pod("projected", lambda p: p.status.phase == "Succeeded", "done")
    wanted = 'deep\nlabels\nlimit\np\n2hunter2app="web"64\n400\nprojected'
    assert world.stdout(current) == wanted


async def variables(world: ScenarioCluster) -> None:
    """An environment variable comes from a file that an init container wrote."""
    mounts = [_mount("made", "/made")]
    script = "printf \"WHO='nobody knows'\\n\" > /made/env"
    first = container("first", script, volumeMounts=mounts)
    env_file = {"volumeName": "made", "path": "env"}
    sources = {
        "WHO": {"fileKeyRef": {**env_file, "key": "WHO"}},
        "NONE": {"fileKeyRef": {**env_file, "key": "NONE", "optional": True}},
    }
    env = [{"name": name, "valueFrom": source} for name, source in sources.items()]
    main = container(script="echo $WHO ${NONE-unset}", env=env)
    volumes = [{"name": "made", "emptyDir": {}}]
    spec = {"initContainers": [first], "volumes": volumes, "restartPolicy": "Never"}
    await world.create(pod("variables", main, **spec))
    current = await world.wait_for_pod("variables", lambda p: p.status.phase == "Succeeded", "done")
    assert world.stdout(current) == "nobody knows unset\n"


async def tokens(world: ScenarioCluster) -> None:
    """Containers get a service account token unless the pod opts out, and can project others."""
    projection = {"audience": "vault", "expirationSeconds": 1200, "path": "vault"}
    token_source = {"serviceAccountToken": projection}
    token_dir = "/var/run/secrets/kubernetes.io/serviceaccount"
    main = container(
        script=f"cd {token_dir}; ls; cat namespace; echo; head -n 1 ca.crt; cat token; echo; "
        "cat /own/*",
        volumeMounts=[_mount("own", "/own")],
    )
    volumes = [{"name": "own", "projected": {"sources": [token_source]}}]
    await world.create(pod("tokens", main, volumes=volumes, restartPolicy="Never"))
    tokenless = container(script=f"ls {token_dir} || echo none")
    no_automount = {"automountServiceAccountToken": False, "restartPolicy": "Never"}
    await world.create(pod("without", tokenless, **no_automount))
    bare = container(script=f"cat {token_dir}/token")
    await world.create(pod("bare", bare, restartPolicy="Never"))
    current = await world.wait_for_pod("tokens", lambda p: p.status.phase == "Succeeded", "done")
    *lines, token, vault_token = world.stdout(current).split("\n")
    assert lines == [
        *("ca.crt", "namespace", "token", "default", "-----BEGIN CERTIFICATE-----"),
    ]
    api = "https://kubernetes.default.svc"
    for text, audience, life_s in ((token, api, 3607), (vault_token, "vault", 1200)):
        claims = json.loads(base64.urlsafe_b64decode(text.split(".")[1] + "=="))
        assert claims["aud"] == [audience]
        # As in Kubernetes, the API token lasts a year, for programs that read the file only once.
        extended = audience == api
        assert claims["exp"] - claims["iat"] == (365 * 86400 if extended else life_s)
        assert claims["kubernetes.io"].get("warnafter", claims["exp"]) - claims["iat"] == life_s
        assert claims["kubernetes.io"]["pod"] == {"name": "tokens", "uid": current.metadata.uid}
        assert claims["kubernetes.io"]["node"]["name"] == "node-1"
    current = await world.wait_for_pod("bare", lambda p: p.status.phase == "Succeeded", "done")
    assert world.stdout(current).count(".") == 2, "a pod without volumes must also get a token"
    current = await world.wait_for_pod("without", lambda p: p.status.phase == "Succeeded", "done")
    assert world.stdout(current) == "none\n"


async def images(world: ScenarioCluster) -> None:
    """An image volume is read-only, and is released when its pod is deleted."""
    source = {"reference": IMAGE, "pullPolicy": "IfNotPresent"}
    main = container(
        script="/image/bin/busybox echo found; touch /image/x || echo fixed; ls /part",
        volumeMounts=[_mount("files", "/image"), _mount("files", "/part", subPath="bin/busybox")],
    )
    volumes = [{"name": "files", "image": source}]
    await world.create(pod("images", main, volumes=volumes, restartPolicy="Never"))
    missing = [{"name": "files", "image": {"reference": "localhost/none:1", "pullPolicy": "Never"}}]
    await world.create(pod("unfounded", container(), volumes=missing))
    current = await world.wait_for_pod("images", lambda p: p.status.phase == "Succeeded", "done")
    assert world.stdout(current) == "found\nfixed\n/part\n"
    assert current.metadata.uid in await _snapshots(world)
    await world.wait_for_event("unfounded", 'image "localhost/none:1" is not present')
    for name in ("images", "unfounded"):
        await world.client.delete("pods", name, "default")
        await world.wait_deleted(name)

    async def clean() -> bool:  # A finished pod is deleted before its node cleans up.
        return not world.leftovers(current) and current.metadata.uid not in await _snapshots(world)

    await until(clean, "the image volume to be cleaned up")
    # An image with several layers is mounted as an overlay.
    layers = [world.directory / f"layer-{number}" for number in range(3)]
    for layer in layers:
        layer.mkdir()
        (layer / layer.name).touch()
    target = layers.pop()
    options = (f"lowerdir={':'.join(map(str, layers))}", "index=off")
    mountpoints.mount_image(target, ImageMount("overlay", "overlay", options))
    try:
        assert sorted(path.name for path in target.iterdir()) == ["layer-0", "layer-1"]
    finally:
        mountpoints.unmount(target)


async def _snapshots(world: ScenarioCluster) -> str:
    argv = ["ctr", "-a", str(world.socket), "-n", "k8s.io", "snapshots", "ls"]
    result = await asyncio.to_thread(
        subprocess.run, argv, capture_output=True, text=True, check=True
    )
    return result.stdout


async def nfs(world: ScenarioCluster) -> None:
    """An unreachable NFS server is reported in an Event, and the pod can still be deleted.

    This holds both for an inline volume and for one that is mounted through a claim.
    """
    server = {"server": "127.0.0.1", "path": "/srv"}
    size = {"storage": "1Gi"}
    rwx_spec = {"accessModes": ["ReadWriteMany"], "storageClassName": ""}
    volume_spec = {"capacity": size, "nfs": server, "mountOptions": ["soft"], **rwx_spec}
    claim = {"resources": {"requests": size}, "volumeName": "shared", **rwx_spec}
    for kind, spec in (("PersistentVolume", volume_spec), ("PersistentVolumeClaim", claim)):
        await world.create(
            {"apiVersion": "v1", "kind": kind, "metadata": {"name": "shared"}, "spec": spec}
        )
    claimed = {"persistentVolumeClaim": {"claimName": "shared"}}
    for name, volume in (("nfs", {"nfs": server}), ("nfs-claim", claimed)):
        volumes = [{"name": "shared", **volume}]
        await world.create(pod(name, container(), volumes=volumes))
        await world.wait_for_event(
            name, 'SetUp failed for volume "shared" : cannot mount 127.0.0.1:/srv: '
        )
        current = await world.pod(name)
        assert current is not None
        await world.client.delete("pods", name, "default")
        await world.wait_deleted(name)
        assert not world.leftovers(current)


async def lost_directory(world: ScenarioCluster) -> None:
    """A volume's data is never silently replaced by an empty directory (I12 in ARCHITECTURE.md).

    If the directory of a volume from the built-in provisioner is lost, it is recreated only once
    the claim is annotated to accept the data loss. This holds both when a container restarts and
    when a new pod arrives.
    """
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    type_meta = {"apiVersion": "v1", "kind": "PersistentVolumeClaim"}
    await world.create({**type_meta, "metadata": {"name": "db"}, "spec": spec})
    volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": "db"}}]
    script = "touch /data/file; while [ -e /data/file ]; do sleep 0.2; done"
    main = container(script=script, volumeMounts=[_mount("v", "/data")])

    def is_refused(current: core.Pod) -> bool:
        statuses = current.status.containerStatuses
        return bool(statuses) and "is missing" in first_container(current).state.waiting.message

    await world.create(pod("db-1", main, volumes=volumes))
    await world.wait_for_pod("db-1", ready, "ready")
    claim = await world.client.get("persistentvolumeclaims", "db", "default")
    directory = world.node_directory / "volumes" / claim.spec.volumeName

    async def is_written() -> bool:
        return (directory / "file").exists()

    def lose_directory() -> None:
        """Remove the directory in one step, or the container could restart into the empty one."""
        shutil.rmtree(directory.rename(world.directory / "lost"))

    await until(is_written, "the file")
    lose_directory()
    await world.wait_for_pod("db-1", is_refused, "kept from restarting")
    await world.client.delete("pods", "db-1", "default")
    await world.wait_deleted("db-1")
    await world.create(pod("db-2", main, volumes=volumes))
    await world.wait_for_pod("db-2", is_refused, "kept from starting")
    await world.wait_for_event(
        "db-2", "annotate pvc db -n default holdfast.dev/accept-data-loss=true"
    )
    assert not directory.exists()
    accept = b'{"metadata": {"annotations": {"holdfast.dev/accept-data-loss": "true"}}}'
    await world.client.patch("persistentvolumeclaims", "db", "default", "merge", accept)
    await until(is_written, "the file in a new directory")
    lose_directory()
    await world.wait_for_pod("db-2", is_refused, "kept from restarting after a second loss")


SCENARIOS = {
    scenario.__name__: scenario
    for scenario in (parts, propagation, projected, variables, tokens, images, nfs, lost_directory)
}


if __name__ == "__main__":
    asyncio.run(scenarios.main(Path(sys.argv[1]), sys.argv[2:], SCENARIOS))
