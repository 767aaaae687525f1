"""Test `apply`, `create`, `replace`, `edit`, `patch`, `label`, `annotate`, `diff` and `delete`.

The fixtures come from tests/cli/conftest.py. `local_cluster` is the shared test cluster, with a
namespace for this module. `files` is an empty working directory. A cluster's `refused` runs a
command that must fail, and returns the error message.
"""

from __future__ import annotations

import base64
import json
from pathlib import Path

import pytest

from tests.cli import objects
from tests.support.hollow_cluster import HollowCluster


def color(cluster: HollowCluster, name: str) -> str:
    return cluster.run("get", "cm", name, "-o", "jsonpath={.data.color}")


def test_apply_creates_updates_and_skips_unchanged_objects(
    local_cluster: HollowCluster, files: Path
) -> None:
    path = files / "c.yaml"
    path.write_text(objects.config("c"))
    assert local_cluster.run("apply", "-f", "c.yaml") == "configmap/c created\n"
    assert local_cluster.run("apply", "-f", "c.yaml") == "configmap/c unchanged\n"
    local_cluster.run("patch", "cm", "c", "-p", '{"data":{"other":"kept"}}')
    path.write_text(objects.config("c", "blue"))
    assert local_cluster.run("apply", "-f", "c.yaml") == "configmap/c configured\n"
    assert (
        local_cluster.run("get", "cm", "c", "-o", "jsonpath={.data}")
        == '{"color":"blue","other":"kept"}'
    )
    path.write_text(objects.config("c").replace("color: red", "size: big"))
    local_cluster.run("apply", "-f", "c.yaml")
    assert (
        local_cluster.run("get", "cm", "c", "-o", "jsonpath={.data}")
        == '{"other":"kept","size":"big"}'
    )


def test_apply_takes_directories_and_standard_input(
    local_cluster: HollowCluster, files: Path
) -> None:
    (files / "below").mkdir()
    (files / "d1.yaml").write_text(objects.config("d1"))
    (files / "below/d2.json").write_text(
        '{"apiVersion":"v1","kind":"List","items":['
        '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"d2"}}]}'
    )
    (files / "notes.txt").write_text("no manifest")
    assert local_cluster.run("apply", "-f", ".") == "configmap/d1 created\n"
    assert "configmap/d2 created" in local_cluster.run("apply", "-R", "-f", ".")
    assert (
        local_cluster.run("apply", "-f", "-", stdin=objects.config("d3"))
        == "configmap/d3 created\n"
    )


def test_apply_continues_after_a_rejected_object(local_cluster: HollowCluster, files: Path) -> None:
    names = ("e1", "Not_A_Name", "e2")
    (files / "e.yaml").write_text("---\n".join(map(objects.config, names)))
    result = local_cluster.attempt("apply", "-f", "e.yaml")
    assert result.code == 1
    assert result.lines == ["configmap/e1 created", "configmap/e2 created"]
    assert result.err.startswith(
        'error: e.yaml:8: ConfigMap "Not_A_Name" is invalid: metadata.name'
    )


def test_apply_reads_every_file_before_the_first_write(
    local_cluster: HollowCluster, files: Path
) -> None:
    (files / "1.yaml").write_text(objects.config("never"))
    (files / "2.yaml").write_text(objects.config("x").replace("\ndata:", "\ndta:"))
    (files / "3.yaml").write_text("a: [")
    error = local_cluster.refused("apply", "-f", ".")
    assert 'unknown field "dta", did you mean "data"?' in error
    assert "2.yaml:1: " in error and "3.yaml:2: " in error
    local_cluster.refused("get", "cm", "never")


def test_apply_dry_runs_change_nothing(local_cluster: HollowCluster) -> None:
    for mode, suffix in (("client", "dry run"), ("server", "server dry run")):
        out = local_cluster.run(
            "apply", "-f", "-", f"--dry-run={mode}", stdin=objects.config("dry")
        )
        assert out == f"configmap/dry created ({suffix})\n"
    local_cluster.refused("get", "cm", "dry")


def test_apply_prunes_objects_that_are_no_longer_in_the_files(local_cluster: HollowCluster) -> None:
    manifests = "---\n".join(
        objects.config(name).replace("\ndata:", "\n  labels: {set: p}\ndata:")
        for name in ("p1", "p2")
    )
    local_cluster.run("apply", "-f", "-", stdin=manifests)
    out = local_cluster.run(
        "apply", "-f", "-", "--prune", "-l", "set=p", stdin=manifests.split("---\n")[0]
    )
    assert out == "configmap/p1 unchanged\nconfigmap/p2 pruned\n"
    local_cluster.refused("get", "cm", "p2")


def test_apply_prunes_nothing_after_a_misspelled_kind(local_cluster: HollowCluster) -> None:
    first, second = (
        objects.config(name).replace("\ndata:", "\n  labels: {set: typo}\ndata:")
        for name in ("t1", "t2")
    )
    local_cluster.run("apply", "-f", "-", stdin=f"{first}---\n{second}")
    misspelled = f"{first}---\n{second.replace('ConfigMap', 'ConfigMop')}"
    result = local_cluster.attempt("apply", "-f", "-", "--prune", "-lset=typo", stdin=misspelled)
    assert (result.code, result.out) == (1, "configmap/t1 unchanged\n")
    assert "nothing is pruned" in result.err
    local_cluster.run("delete", "cm", "t1", "t2")


def test_create_from_a_file_and_from_flags(local_cluster: HollowCluster, files: Path) -> None:
    (files / "f.yaml").write_text(objects.config("f"))
    (files / "env").write_text("# a comment\nA=1\n\nB=2=3\n")
    assert local_cluster.run("create", "-f", "f.yaml") == "configmap/f created\n"
    assert (
        local_cluster.refused("create", "-f", "f.yaml") == 'f.yaml:1: configmaps "f" already exists'
    )
    flags = ("--from-literal=x=y", "--from-file=f.yaml", "--from-file=g=f.yaml")
    local_cluster.run("create", "configmap", "g", *flags, "--from-env-file=env")
    data = json.loads(local_cluster.run("get", "cm", "g", "-o", "jsonpath={.data}"))
    assert data.keys() == {"x", "f.yaml", "g", "A", "B"}
    assert (data["B"], data["g"]) == ("2=3", objects.config("f"))


def test_create_secrets_service_accounts_and_services(local_cluster: HollowCluster) -> None:
    local_cluster.run("create", "secret", "generic", "s", "--from-literal=k=v")
    assert local_cluster.run("get", "secret", "s", "-o", "jsonpath={.data.k}") == "dg=="
    local_cluster.run("create", "serviceaccount", "robot")
    local_cluster.run("create", "service", "clusterip", "svc", "--tcp=80:8080")
    port = json.loads(local_cluster.run("get", "svc", "svc", "-o", "jsonpath={.spec.ports[0]}"))
    assert (port["port"], port["targetPort"]) == (80, 8080)


def test_create_shows_what_it_would_send(local_cluster: HollowCluster) -> None:
    out = local_cluster.run(
        "create", "deployment", "d", "--image=a/b:1", "--dry-run=client", "-o", "yaml", "--", "sh"
    )
    assert "image: a/b:1" in out and "name: b" in out and "- sh" in out
    local_cluster.refused("get", "deployment", "d")


def test_replace_needs_the_current_resource_version(
    local_cluster: HollowCluster, files: Path
) -> None:
    local_cluster.run("apply", "-f", "-", stdin=objects.config("r"))
    text = local_cluster.run("get", "cm", "r", "-o", "yaml")
    (files / "r.yaml").write_text(text.replace("color: red", "color: green"))
    assert local_cluster.run("replace", "-f", "r.yaml") == "configmap/r replaced\n"
    assert color(local_cluster, "r") == "green"
    error = local_cluster.refused("replace", "-f", "r.yaml")
    assert 'r.yaml:1: operation cannot be fulfilled on configmaps "r"' in error
    (files / "r.yaml").write_text(objects.config("r", "black"))
    assert local_cluster.run("replace", "--force", "-f", "r.yaml") == "configmap/r replaced\n"
    assert color(local_cluster, "r") == "black"
    (files / "none.yaml").write_text(objects.config("none"))
    assert "not found" in local_cluster.refused("replace", "-f", "none.yaml")


def test_edit_sends_what_was_changed(
    local_cluster: HollowCluster, files: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    local_cluster.run("apply", "-f", "-", stdin=objects.config("ed"))
    monkeypatch.setenv("KUBE_EDITOR", "sed -i s/red/violet/")
    assert local_cluster.run("edit", "cm/ed") == "configmap/ed edited\n"
    assert color(local_cluster, "ed") == "violet"
    monkeypatch.setenv("KUBE_EDITOR", """sh -c '! grep managedFields "$0"'""")
    assert local_cluster.run("edit", "cm/ed") == "Edit cancelled, no changes made.\n"
    monkeypatch.setenv("KUBE_EDITOR", "sed -i s/^data:/dta:/")
    assert 'unknown field "dta"' in local_cluster.refused("edit", "cm/ed")
    monkeypatch.setenv("KUBE_EDITOR", "no-such-editor")
    assert "cannot start the editor" in local_cluster.refused("edit", "cm/ed")


def test_all_patch_types_and_patch_file(local_cluster: HollowCluster, files: Path) -> None:
    local_cluster.run("apply", "-f", "-", stdin=objects.config("pa"))
    local_cluster.run("patch", "cm", "pa", "-p", "data: {color: one}")
    assert color(local_cluster, "pa") == "one"
    local_cluster.run("patch", "cm/pa", "--type=merge", "-p", '{"data":{"color":"two"}}')
    assert color(local_cluster, "pa") == "two"
    local_cluster.run("patch", "-f", "-", "-p", "data: {color: two}", stdin=objects.config("pa"))
    (files / "p.json").write_text('[{"op":"replace","path":"/data/color","value":"three"}]')
    local_cluster.run("patch", "cm/pa", "--type=json", "--patch-file=p.json")
    assert color(local_cluster, "pa") == "three"
    assert "color: three" in local_cluster.run("patch", "cm/pa", "-p", "{}", "-o", "yaml")


def test_label_and_annotate(local_cluster: HollowCluster) -> None:
    local_cluster.run("apply", "-f", "-", stdin=objects.config("la"))
    assert local_cluster.run("label", "cm/la", "a=1", "b=2") == "configmap/la labeled\n"
    assert local_cluster.run("label", "cm/la", "a=1") == "configmap/la not labeled\n"
    assert "add --overwrite" in local_cluster.refused("label", "cm/la", "a=3")
    local_cluster.run("label", "cm/la", "a=3", "b-", "--overwrite")
    assert local_cluster.run("label", "cm/la", "--list") == "a=3\n"
    assert "(dry run)" in local_cluster.run("label", "cm", "-l=a=3", "c=4", "--dry-run=client")
    assert local_cluster.run("label", "-f", "-", "a-", stdin=objects.config("la")) == (
        "configmap/la labeled\n"
    )
    assert local_cluster.run("label", "cm/la", "--list") == "\n"
    local_cluster.run("annotate", "cm", "la", "example.com/note=words here")
    assert "example.com/note=words here" in local_cluster.run("annotate", "cm/la", "--list")
    assert "metadata.labels" in local_cluster.refused(
        "label", "cm/la", "a=not/valid!", "--overwrite"
    )


def test_diff_shows_what_apply_would_change(local_cluster: HollowCluster, files: Path) -> None:
    (files / "di.yaml").write_text(objects.config("di"))
    result = local_cluster.attempt("diff", "-f", "di.yaml")
    assert result.code == 1 and "+  color: red" in result.out
    local_cluster.run("apply", "-f", "di.yaml")
    assert local_cluster.run("diff", "-f", "di.yaml") == ""
    (files / "di.yaml").write_text(objects.config("di", "blue"))
    result = local_cluster.attempt("diff", "-f", "di.yaml")
    assert "-  color: red\n+  color: blue" in result.out
    local_cluster.refused("diff", "-f", "missing.yaml", code=2)


def test_diff_masks_the_values_of_secrets(local_cluster: HollowCluster) -> None:
    secret = objects.SECRET.replace("name: keys", "name: masked")
    result = local_cluster.attempt("diff", "-f", "-", stdin=secret)
    assert result.code == 1 and "+  password: '***'" in result.out
    local_cluster.run("apply", "-f", "-", stdin=secret + "  other: same\n")
    changed = secret.replace("open-sesame", "knock-knock") + "  other: same\n"
    out = local_cluster.attempt("diff", "-f", "-", stdin=changed).out
    assert "-  password: '*** (before)'\n+  password: '*** (after)'" in out
    assert "other: '***'" in out
    for value in ("open-sesame", "knock-knock", "same"):
        assert base64.b64encode(value.encode()).decode() not in out and value not in out
    assert (
        "a25vY2sta25vY2s="
        in local_cluster.attempt("diff", "--show-secrets", "-f", "-", stdin=changed).out
    )


def test_delete_by_name_by_selector_and_by_file(local_cluster: HollowCluster, files: Path) -> None:
    (files / "x.yaml").write_text("---\n".join(map(objects.config, ("x1", "x2", "x3", "x4"))))
    local_cluster.run("apply", "-f", "x.yaml")
    assert local_cluster.run("delete", "cm", "x1", "--dry-run=server") == (
        "configmap/x1 deleted (server dry run)\n"
    )
    result = local_cluster.attempt("delete", "cm", "x1", "gone")
    assert (result.code, result.out) == (1, "configmap/x1 deleted\n")
    assert local_cluster.run("delete", "cm", "gone", "--ignore-not-found") == ""
    local_cluster.run("label", "cm", "x2", "app=x")
    assert local_cluster.run("delete", "cm", "-l", "app=x", "-o", "name") == "configmap/x2\n"
    assert "x4 deleted" in local_cluster.run("delete", "-f", "x.yaml", "--ignore-not-found")


def test_delete_waits_until_a_pod_is_gone(local_cluster: HollowCluster) -> None:
    local_cluster.run("apply", "-f", "-", stdin=objects.pod("ends"))
    local_cluster.run("wait", "pod/ends", "--for=condition=Ready", "--timeout=20s")
    assert local_cluster.run("delete", "pod/ends", "--now") == "pod/ends deleted\n"
    local_cluster.refused("get", "pod/ends")


def test_non_utf8_file_goes_into_binary_data(local_cluster: HollowCluster, files: Path) -> None:
    (files / "blob").write_bytes(b"\xff\x00")
    local_cluster.run("create", "configmap", "bin", "--from-file=blob")
    output = local_cluster.run("get", "cm", "bin", "-o", "jsonpath={.binaryData.blob}")
    assert base64.b64decode(output) == b"\xff\x00"


def test_create_by_short_names_and_without_a_cluster(
    files: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HOME", str(files))
    unconfigured = HollowCluster(files / "none", 0)
    for kind in ("ns", "sa", "cm"):
        assert "x created (dry run)" in unconfigured.run("create", kind, "x", "--dry-run=client")
    registry = ("--docker-username=ann", "--docker-password=s3cret", "--docker-server=r.example")
    text = unconfigured.run(
        "create", "secret", "docker-registry", "r", *registry, "--dry-run=client", "-o=json"
    )
    data = json.loads(base64.b64decode(json.loads(text)["data"][".dockerconfigjson"]))
    assert data["auths"]["r.example"]["username"] == "ann"
    assert "there is no kubeconfig" in unconfigured.refused("create", "ns", "x")


def test_repeated_server_warning_is_printed_once(local_cluster: HollowCluster) -> None:
    team = local_cluster.inside("warned")
    team.run("label", "namespace", "warned", "pod-security.kubernetes.io/warn=baseline")
    pod = "apiVersion: v1\nkind: Pod\nmetadata: {name: NAME}\nspec:\n  hostNetwork: true\n"
    pod += "  containers: [{name: main, image: x}]\n---\n"
    manifests = pod.replace("NAME", "a") + pod.replace("NAME", "b")
    for command in (("apply", "-f", "-"), ("apply", "--server-side", "-f", "-")):
        result = team.attempt(*command, stdin=manifests)
        assert result.code == 0
        (warning,) = result.err.splitlines()
        assert warning.startswith('Warning: would violate PodSecurity "baseline:latest": host')
        team.run("delete", "pods", "--all", "--force")
