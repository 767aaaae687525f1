"""Build Kubernetes' control plane and etcd from the Go module in `server/`, and cache them.

They are optimized like a release, because `bench/peers` measures them. The first build takes about
a quarter of an hour of CPU time.
"""

from __future__ import annotations

from pathlib import Path

from tests.clients import go_builds, kubectl

MODULE = Path(__file__).with_name("server")
PACKAGES = {
    "etcd": "go.etcd.io/etcd/server/v3",
    "kube-apiserver": "k8s.io/kubernetes/cmd/kube-apiserver",
    "kube-controller-manager": "k8s.io/kubernetes/cmd/kube-controller-manager",
    "kube-scheduler": "k8s.io/kubernetes/cmd/kube-scheduler",
}


def program(name: str) -> Path:
    """Return the path of a program in `PACKAGES`, building it if necessary."""
    return build(name, PACKAGES[name])


def build(name: str, package: str) -> Path:
    """Build a Go package or file with the module's dependencies, unless `name` is cached."""
    command = ("build", "-gcflags=all=-dwarf=false", kubectl.LINKING)
    return go_builds.compiled(f"kubernetes-{kubectl.VERSION}/{name}", MODULE, package, *command)
