"""Turn the data directory of a `holdfast up` cluster into that of an installed machine.

`up` has a containerd of its own, so its images are copied to the system's, and its pods restart
once. Directories are only renamed, never copied. up.json is renamed as soon as the cluster has
stopped, so that `up` and `down --purge` cannot act on a directory that is half moved.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path

from holdfast.api.errors import ApiError, Reason
from holdfast.cli.checks.collectors.machine import nearest_existing
from holdfast.cli.cluster import orphans, teardown
from holdfast.cli.cluster import settings as up_settings
from holdfast.cli.cluster.settings import LocalClusterSettings
from holdfast.cli.features.machines import layout, purge, system_services, systemd
from holdfast.cli.features.machines.installation import report
from holdfast.cli.programs import module_argv
from holdfast.system.files import atomic_files
from holdfast.system.files.mount_table import _mounts_below

NODE = "node-1"
"""The name of the only node. The machine keeps it, because volumes are tied to it."""
_SETTINGS, _ADOPTED = "up.json", "up.json.adopted"
_CTR = ("ctr", "--namespace=k8s.io")


def default_directory() -> Path | None:
    """Return the default data directory, if it holds a cluster of `holdfast up`."""
    return layout.DATA if up_settings.load(layout.DATA) else None


def inherited_settings(directory: Path, given: Mapping[str, object]) -> dict[str, object]:
    """Return the cluster's settings, with `given`. Raises ApiError if it cannot be adopted."""
    up = up_settings.load(directory)
    if up is None or not up.control_dir(1).exists():
        raise ApiError(Reason.NOT_FOUND, f"{directory} holds no cluster of `holdfast up`")
    if obstacle := _obstacle(up):
        raise ApiError(Reason.CONFLICT, f"the cluster in {directory} {obstacle}")
    fixed = {"name": NODE, "pod_cidr": up.pods, "service_cidr": up.service_cidr, "store": up.store}
    for name, value in fixed.items():
        if given.get(name, value) != value:
            message = f"the cluster in {directory} must keep its setting {name}, which is {value}"
            raise ApiError(Reason.CONFLICT, message)
    others = ("port", "proxy_mode", "pod_routing", "kubelet_port", "api_workers")
    return {**{name: getattr(up, name) for name in others}, **fixed, **given}


def _obstacle(up: LocalClusterSettings) -> str:
    if up.hollow or up.has_namespaces or up.control > 1:
        return (
            "simulates machines, and cannot become a real one: back it up to a repository, remove"
            " it, and use `holdfast restore` after `holdfast init`"
        )
    if up.data_dir != layout.DATA and (layout.CONTROL_DIR.exists() or layout.NODE_DIR.exists()):
        return f"cannot move to {layout.DATA}, which holds another cluster's data"
    if up.data_dir.stat().st_dev != nearest_existing(layout.DATA).stat().st_dev:
        return f"is on another file system: stop it, and move or bind-mount it to {layout.DATA}"
    return ""


def copy_images(directory: Path) -> None:
    """Copy the images to the system's containerd. The cluster may keep running meanwhile."""
    if (up := up_settings.load(directory)) is None:
        return
    system_services.prepare_containerd()
    source = (*_CTR, f"--address={up.containerd_socket(NODE)}", "images")
    with _own_containerd(up):
        for image in systemd.run(*source, "list", "--quiet").split():
            if not image.startswith("sha256:"):  # containerd adds these names itself.
                report(f"copying the image {image}")
                _copy_image([*source, "export", "-", image], image)
    # containerd does not flush what it unpacks, and the originals are deleted next.
    systemd.run("sync", "--file-system", str(nearest_existing(Path("/var/lib/containerd"))))


@contextlib.contextmanager
def _own_containerd(up: LocalClusterSettings) -> Iterator[None]:
    """Run the cluster's containerd during the block, unless it runs anyway."""
    if any(process.name == "containerd" for process in orphans.find(up)):
        yield
        return
    socket, quiet = up.containerd_socket(NODE), subprocess.DEVNULL
    with subprocess.Popen(teardown.containerd_argv(up, NODE), stdout=quiet, stderr=quiet) as child:
        try:
            systemd.run(*module_argv("holdfast.runtime", ("wait", f"--socket={socket}")))
            yield
        finally:
            child.terminate()


def _copy_image(export: list[str], image: str) -> None:
    with subprocess.Popen(export, stdout=subprocess.PIPE) as sender:
        command = [*_CTR, "images", "import", "-"]
        receiver = subprocess.run(command, stdin=sender.stdout, stdout=subprocess.DEVNULL)
    if receiver.returncode:
        raise ApiError(
            Reason.INTERNAL,
            f"the image {image} was not copied, and the cluster is unchanged: make room in"
            " /var/lib/containerd, or remove unused images with `holdfast image prune`",
        )


def take_over(directory: Path) -> None:
    """Stop the cluster, and move its data to where the units expect it."""
    up = LocalClusterSettings(directory)
    if (directory / _SETTINGS).exists():
        _copy_registries(up.registries)
        report("stopping the cluster of `holdfast up`")
        systemd.run(*module_argv("holdfast.cli.main", ("down", f"--data-dir={directory}")))
        (directory / _SETTINGS).rename(directory / _ADOPTED)
        atomic_files.sync(directory)
    layout.DATA.mkdir(mode=0o700, exist_ok=True)
    if not layout.CONTROL_DIR.exists():
        up.control_dir(1).rename(layout.CONTROL_DIR)
    node = up.node_dir(NODE)
    if node.exists() and not node.is_symlink():
        _clear_node(node)
        node.rename(layout.NODE_DIR)
    if layout.NODE_DIR.exists() and node.parent.exists() and not node.is_symlink():
        node.symlink_to(layout.NODE_DIR)  # The manifests of CSI drivers name the old directory.
    atomic_files.sync(layout.DATA, directory)


def _clear_node(node: Path) -> None:
    """Delete what holds the old paths and addresses. The agent creates all of it again."""
    for point in _mounts_below(node / "containerd"):
        systemd.run("umount", "--lazy", point)
    stale = [node / name for name in ("containerd", "credentials", "join-token")]
    links = filter(Path.is_symlink, node.glob("pods/*/volumes/persistentVolumeClaim/*"))
    for path in (*filter(Path.exists, stale), *links):
        purge.remove(path)


def _copy_registries(source: Path) -> None:
    """Give the system's containerd the registries of `up --registries` that it lacks."""
    if not any(source.glob("*/hosts.toml")):
        return
    target = Path(systemd.run(*module_argv("holdfast.runtime", ("hosts-directory",))).strip())
    for hosts in source.glob("*/hosts.toml"):
        copy = target / hosts.relative_to(source)
        if not copy.exists():
            others = shutil.ignore_patterns(hosts.name)
            shutil.copytree(hosts.parent, copy.parent, ignore=others, dirs_exist_ok=True)
            text = hosts.read_bytes().replace(os.fsencode(source), os.fsencode(target))
            atomic_files.write(copy, text, atomic_files.Durability.NEW, 0o644)
    system_services.restart_containerd()
