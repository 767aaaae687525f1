"""Install storage add-ons into a test cluster from the manifests that their Go modules ship.

The manifests are changed only where a test needs it: images are local, and data stays in the test's
directory. The Go module proxy does not serve csi-driver-host-path, so the container `hostpath` runs
the mock CSI driver from Kubernetes' own tests instead (built from `mock/` next to this file).
Containers whose programs the tests do not build are left out. `lab` is the test cluster.
"""

from __future__ import annotations

import copy
from pathlib import Path
from typing import Any

import yaml

from holdfast.runtime.images import archive, builtin
from tests.clients import go_builds
from tests.integration.drivers import binaries
from tests.support.cluster import Cluster
from tests.support.objects import deployment_manifest

DRIVER = "hostpath.csi.k8s.io"
PLUGIN = "csi-hostpathplugin"
"""The StatefulSet of the driver. Its container `hostpath` logs every call."""
CONTROLLER = "csi-controller"
"""The Deployment that `separate_sidecars` creates."""
_SIDECARS = ("csi-provisioner", "csi-attacher", "csi-resizer")

Manifest = dict[str, Any]


def create_claim(cluster: Cluster, storage_class: str) -> None:
    """Create the PersistentVolumeClaim "data" of 1Gi."""
    spec = {
        "accessModes": ["ReadWriteOnce"],
        "storageClassName": storage_class,
        "resources": {"requests": {"storage": "1Gi"}},
    }
    kind = {"apiVersion": "v1", "kind": "PersistentVolumeClaim"}
    cluster.apply({**kind, "metadata": {"name": "data"}, "spec": spec})


def install_local_path(cluster: Cluster, data: Path) -> None:
    """Install local-path-provisioner and its class `local-path`, with volumes below `data`."""
    module = go_builds.module_folder(binaries.SIDECARS, "github.com/rancher/local-path-provisioner")
    text = (module / "deploy/local-path-storage.yaml").read_text()
    manifests = list(yaml.safe_load_all(text.replace("/opt/local-path-provisioner", str(data))))
    (container,) = _pod_spec(_single_manifest(manifests, "Deployment"))["containers"]
    container["image"] = _image(cluster, binaries.sidecars() / "local-path-provisioner")
    settings = _single_manifest(manifests, "ConfigMap")["data"]
    helper = yaml.safe_load(settings["helperPod.yaml"])
    helper["spec"]["containers"][0]["image"] = builtin.DEMO
    settings["helperPod.yaml"] = yaml.safe_dump(helper)
    cluster.apply(*manifests)


def install_hostpath(cluster: Cluster, data: Path) -> Manifest:
    """Install the driver and its sidecars in one pod, and return its StatefulSet."""
    module = go_builds.module_folder(binaries.SOURCE, "k8s.io/kubernetes")
    folder = module / "test/e2e/testing-manifests/storage-csi"
    files = [
        *(f"external-{name.removeprefix('csi-')}/rbac.yaml" for name in _SIDECARS),
        *(f"hostpath/hostpath/csi-hostpath-{name}.yaml" for name in ("driverinfo", "plugin")),
    ]
    manifests = [
        entry for file in files for entry in yaml.safe_load_all((folder / file).read_text())
    ]
    plugin = _single_manifest(manifests, "StatefulSet")
    binaries.build()
    programs = {name: binaries.sidecars() / name for name in _SIDECARS}
    programs["node-driver-registrar"] = binaries.sidecars() / "csi-node-driver-registrar"
    programs["hostpath"] = binaries.program()
    pod_spec = _pod_spec(plugin)
    pod_spec["containers"] = [
        entry for entry in pod_spec["containers"] if entry["name"] in programs
    ]
    for container in pod_spec["containers"]:
        container["image"] = _image(cluster, programs[container["name"]])
        if container["name"] == "hostpath":
            container["args"] = ["/csi/csi.sock", "/csi-data-dir", DRIVER, "attach", "expand"]
            # The liveness-probe sidecar, which would answer this probe, is left out.
            del container["livenessProbe"]
    pod_spec["volumes"] = [entry for entry in pod_spec["volumes"] if "hostPath" in entry]
    next(v for v in pod_spec["volumes"] if v["name"] == "csi-data-dir")["hostPath"]["path"] = str(
        data
    )
    cluster.apply(*filter(None, manifests))
    return plugin


def separate_sidecars(cluster: Cluster, plugin: Manifest) -> None:
    """Move the provisioner, attacher and resizer into a Deployment with leader election."""
    plugin, sidecar_pod_spec = copy.deepcopy(plugin), copy.deepcopy(_pod_spec(plugin))
    _pod_spec(plugin)["containers"] = [
        c for c in sidecar_pod_spec["containers"] if c["name"] not in _SIDECARS
    ]
    sidecar_pod_spec["containers"] = [
        sidecar for sidecar in sidecar_pod_spec["containers"] if sidecar["name"] in _SIDECARS
    ]
    for container in sidecar_pod_spec["containers"]:
        container["args"].append("--leader-election")
    cluster.apply(deployment_manifest(CONTROLLER, sidecar_pod_spec), plugin)


def _single_manifest(manifests: list[Manifest], kind: str) -> Manifest:
    (match,) = [manifest for manifest in manifests if manifest and manifest["kind"] == kind]
    return match


def _pod_spec(workload: Manifest) -> Manifest:
    spec: Manifest = workload["spec"]["template"]["spec"]
    return spec


def _image(cluster: Cluster, program: Path) -> str:
    """Import an image that holds only this program, and return the image's name."""
    name, file = f"localhost/{program.name}:test", cluster.data_dir.parent / "image.tar"
    entries = [
        archive.LayerEntry(f"bin/{program.name}", program.read_bytes(), 0o755),
        archive.LayerEntry("tmp", mode=0o1777, directory=True),
    ]
    config = archive.ImageConfig((), {"PATH": "/bin"}, entrypoint=[f"/bin/{program.name}"])
    file.write_bytes(archive.build(name, entries, config))
    cluster.holdfast("image", "import", str(file))
    file.unlink()
    return name
