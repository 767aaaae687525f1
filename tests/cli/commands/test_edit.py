"""Test `holdfast edit` while a colleague changes the same object."""

from __future__ import annotations

import sys

EDITOR = """
import pathlib, subprocess, sys
file, seen = pathlib.Path(sys.argv[-1]), pathlib.Path("seen")
if not seen.exists():
    seen.touch()
    words = "patch", *sys.argv[2:-1], "-p", "data: {hosts: a b}"
    subprocess.run([sys.executable, "-m", "holdfast.cli.main", *words], check=True)
    file.write_text(file.read_text().replace("hosts: a", "hosts: a c").replace("red", "blue"))
else:
    seen.write_text(file.read_text())
    if sys.argv[1] == "repeat":
        file.write_text(file.read_text().replace("hosts: a b", "hosts: a b c"))
"""


def prepare(cluster, files, monkeypatch, name):
    cluster.run("create", "configmap", name, "--from-literal=hosts=a", "--from-literal=color=red")
    (files / "editor.py").write_text(EDITOR)
    target = f"cm/{name} -n {cluster.namespace} --kubeconfig {cluster.kubeconfig}"
    monkeypatch.setenv("KUBE_EDITOR", f"{sys.executable} editor.py {name} {target}")
    return lambda: cluster.run("get", f"cm/{name}", "-o=jsonpath={.data.hosts}/{.data.color}")


def test_a_conflict_applies_nothing_and_shows_both_changes(local_cluster, files, monkeypatch):
    stored = prepare(local_cluster, files, monkeypatch, "quit")
    assert "has also changed data.hosts" in local_cluster.refused("edit", "cm/quit")
    assert stored() == "a b/red"
    shown = (files / "seen").read_text()
    assert "# +a b\n" in shown and "# +a c\n" in shown


def test_the_second_edit_begins_with_both_sides_changes(local_cluster, files, monkeypatch):
    stored = prepare(local_cluster, files, monkeypatch, "repeat")
    local_cluster.run("edit", "cm/repeat")
    assert stored() == "a b c/blue"
