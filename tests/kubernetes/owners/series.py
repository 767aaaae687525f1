"""Generate a random sequence of writes for each seed in a range: python3 series.py START STOP.

The seed STOP is excluded. The sequences test server-side apply. Each write names its field
`manager`, has an `apply` body or a `merge` patch, and may name a subresource (`part`).

The objects cover every type of list and map (lists with one key, two keys or a defaulted key, sets,
and atomic ones) as well as null and empty values. Many sequences start with a client-side `kubectl
apply`. This module runs as a standalone script and imports nothing from Holdfast.
"""

from __future__ import annotations

import json
import random
import sys
from collections.abc import Callable
from typing import Any

from tests.support.objects import workload_spec

Tree = dict[str, Any]

LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
CLIENT = "kubectl-client-side-apply"
"""The field manager of a client-side `kubectl apply`."""


class SeriesGenerator:
    """Generates random objects and writes. `draw` is its random generator."""

    def __init__(self, seed: int) -> None:
        self.draw = random.Random(seed)

    def some(self, choices: str) -> list[str]:
        """Return a random subset of the words, in random order."""
        words = choices.split()
        return self.draw.sample(words, self.draw.randint(0, len(words)))

    def maybe(self, chance: float, **parts: Callable[[], Any]) -> Tree:
        """Return a dict of randomly chosen fields.

        Each keyword names a field and gives the function that builds its value. Each field is
        included with the probability `chance`.
        """
        return {name: build() for name, build in parts.items() if self.draw.random() < chance}

    def entries(self) -> Tree:
        """Return a random map of strings, for labels, annotations, data or a selector."""
        return {key: self.draw.choice("12") for key in self.some("a b c")}

    def object(self, kind: str) -> Tree:
        """Return a random object of this kind."""
        metadata = self.maybe(
            0.4,
            labels=self.entries,
            annotations=self.entries,
            finalizers=lambda: [f"example.com/{name}" for name in self.some("a b c")],
            ownerReferences=lambda: [
                {"apiVersion": "v1", "kind": "Pod", "name": self.draw.choice("mn"), "uid": uid}
                for uid in self.some("u1 u2")
            ],
        )
        version = "apps/v1" if kind == "Deployment" else "v1"
        manifest = {"apiVersion": version, "kind": kind, "metadata": {"name": "o", **metadata}}
        makers = {"ConfigMap": self.config, "Deployment": self.deployment, "Service": self.service}
        return manifest | makers[kind]()

    def config(self) -> Tree:
        """Return the fields of a random ConfigMap."""
        data = lambda: self.draw.choice([None, {}, *[self.entries()] * 8])  # noqa: E731
        return self.maybe(0.8, data=data) | self.maybe(0.2, immutable=lambda: False)

    def service(self) -> Tree:
        """Return the fields of a random Service."""
        ports = lambda: [  # noqa: E731
            {"port": int(port), "name": f"n{port}"}
            | self.maybe(0.5, protocol=lambda: self.draw.choice(["TCP", "UDP"]))
            | self.maybe(0.5, targetPort=lambda: self.draw.choice([1, "web"]))
            for port in self.some("80 81 82")
        ]
        spec = self.maybe(0.7, ports=ports, selector=self.entries)
        return {"spec": {"ipFamilyPolicy": "SingleStack", "ipFamilies": ["IPv4"], **spec}}

    def deployment(self) -> Tree:
        """Return the fields of a random Deployment."""
        surge = {"rollingUpdate": {"maxSurge": self.draw.choice([1, "50%"])}}
        names = self.some("c1 c2 c3") or ["c1"]
        pod = {"containers": [{"name": name} | self.container() for name in names]} | self.maybe(
            0.25,
            nodeSelector=self.entries,
            imagePullSecrets=lambda: [{"name": name} for name in self.some("s1 s2")],
            securityContext=lambda: self.draw.choice([None, {}, {"fsGroup": 1}]),
            tolerations=lambda: [{"key": k, "operator": "Exists"} for k in self.some("a b")],
            topologySpreadConstraints=lambda: [
                {"topologyKey": key, "whenUnsatisfiable": "DoNotSchedule", "maxSkew": 1}
                for key in self.some("zone host")
            ],
            volumes=lambda: [
                {"name": name, **self.draw.choice([{"emptyDir": {}}, {"configMap": {"name": "x"}}])}
                for name in self.some("v1 v2")
            ],
        )
        spec = self.maybe(
            0.3,
            replicas=lambda: self.draw.randint(0, 3),
            strategy=lambda: self.draw.choice([{"type": "RollingUpdate"}, surge]),
            paused=lambda: self.draw.random() < 0.5,
        )
        return {"spec": workload_spec("o", pod, **spec)}

    def container(self) -> Tree:
        """Return the fields of a random container, without its name."""
        limits = lambda: {name: self.draw.choice("12") for name in self.some("cpu memory")}  # noqa: E731
        return self.maybe(0.8, image=lambda: self.draw.choice("ijk")) | self.maybe(
            0.3,
            command=lambda: self.some("a b c"),
            env=lambda: [{"name": n, "value": self.draw.choice("xy")} for n in self.some("A B C")],
            imagePullPolicy=lambda: self.draw.choice(["Always", "Never"]),
            ports=lambda: [
                {"containerPort": int(port)}
                | self.maybe(0.5, protocol=lambda: self.draw.choice(["TCP", "UDP"]))
                for port in self.some("80 81 82")
            ],
            resources=lambda: {"limits": limits()},
        )

    def status(self) -> Tree:
        """Return a write to the status of a Deployment."""
        kinds = self.some("Available Progressing")
        conditions = [
            {"type": kind, "status": self.draw.choice(["True", "False"])} for kind in kinds
        ]
        status = {"replicas": self.draw.randint(0, 3), "conditions": conditions}
        write: Tree = {"part": "status", "merge": {"status": status}}
        if self.draw.random() < 0.4:
            header = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "o"}}
            write = {"part": "status", "apply": {**header, "status": status}}
        return write

    def series(self) -> list[Tree]:
        """Return a few writes to one object."""
        kind = self.draw.choice(["ConfigMap", "Deployment", "Service"])
        client_side_first = self.draw.random() < 0.4
        writes: list[Tree] = []
        if client_side_first:
            writes.append({"manager": CLIENT, "merge": with_last_applied(self.object(kind))})
        for _ in range(self.draw.randint(2, 5)):
            manager = self.draw.choice(
                ["a", "b", "kubectl"] if client_side_first else ["a", "b", "c"]
            )
            write: Tree = {"apply": self.object(kind)}
            if writes and kind == "Deployment" and self.draw.random() < 0.2:
                write = self.status()
            elif not client_side_first and self.draw.random() < 0.4:
                write = {"merge": self.object(kind)}
            if "apply" in write and self.draw.random() < 0.4:
                write["force"] = True
            writes.append({"manager": manager, **write})
        return writes


def with_last_applied(tree: Tree) -> Tree:
    """Return the object with the last-applied annotation that `kubectl apply` adds."""
    text = json.dumps(tree, sort_keys=True, separators=(",", ":")) + "\n"
    metadata = tree["metadata"]
    annotations = {**metadata.get("annotations", {}), LAST_APPLIED: text}
    return {**tree, "metadata": {**metadata, "annotations": annotations}}


if __name__ == "__main__":
    for seed in range(int(sys.argv[1]), int(sys.argv[2])):
        sys.stdout.write(json.dumps(SeriesGenerator(seed).series(), separators=(",", ":")) + "\n")
