"""Test that bad input produces a specific error message and exit code, and changes nothing.

The fixtures come from tests/cli/conftest.py. `local_cluster` is the shared test cluster, with a
namespace for this module. `files` is an empty working directory. A cluster's `refused` runs a
command that must fail, and returns the error message.
"""

from __future__ import annotations

import base64
import datetime
from pathlib import Path

import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from holdfast.api.tls import keys
from tests.cli import objects
from tests.support.hollow_cluster import HollowCluster

VALID_POD = objects.pod("p")
# Maps a test ID to a manifest and a part of the expected error. "Not built" means unsupported.
BAD_MANIFESTS = {
    "unknown kind": (VALID_POD.replace("kind: Pod", "kind: Pot"), 'no kind "Pot" is registered'),
    "unknown version": (VALID_POD.replace("v1", "v7", 1), "Pod is served as v1"),
    "kind that is not built": (
        "apiVersion: v1\nkind: ComponentStatus\nmetadata: {name: s}\n",
        "ComponentStatus (v1) is not supported yet",
    ),
    "unknown field": (VALID_POD.replace("image:", "imgae:"), 'did you mean "image"?'),
    "wrong type": (
        VALID_POD + "  terminationGracePeriodSeconds: soon\n",
        "spec.terminationGracePeriodSeconds: expected integer, got string",
    ),
    "bad quantity": (
        VALID_POD + "    resources: {limits: {memory: lots}}\n",
        "spec.containers[0].resources.limits[memory]",
    ),
    "bad name": (VALID_POD.replace("name: p\n", "name: P_\n", 1), "metadata.name"),
    "bad label": (VALID_POD.replace("{app: p}", "{app: a b}"), "metadata.labels"),
    "missing field": (VALID_POD.replace("    image: demo\n", ""), "spec.containers[0].image"),
    "missing name": (VALID_POD.replace("  name: p\n", "", 1), "metadata.name"),
    "no apiVersion": (VALID_POD.replace("apiVersion: v1\n", ""), "apiVersion is not set"),
    "unknown namespace": (
        VALID_POD.replace("  name: p\n", "  name: p\n  namespace: nowhere\n", 1),
        'namespaces "nowhere" not found',
    ),
    "too large": (objects.config("big", "x" * (1536 * 1024)), "at most 1,572,864 (1.5 MiB)"),
    "invalid YAML": (VALID_POD + "  }\n", "bad.yaml:10: "),
    "a key twice": (VALID_POD + "spec: {}\n", 'bad.yaml:10: key "spec" already set in map'),
    "no object": ("- 1\n", "bad.yaml:1: an object is expected here"),
    "nothing": ("# nothing\n", "no objects in bad.yaml"),
}


@pytest.mark.parametrize("case", BAD_MANIFESTS)
def test_bad_manifests(local_cluster: HollowCluster, files: Path, case: str) -> None:
    text, wanted = BAD_MANIFESTS[case]
    (files / "bad.yaml").write_text(text)
    assert wanted in local_cluster.refused("apply", "-f", "bad.yaml")
    assert "No resources found" in local_cluster.attempt("get", "pods").err


def test_invalid_utf8_and_empty_standard_input(local_cluster: HollowCluster) -> None:
    error = local_cluster.refused("apply", "-f", "-", stdin=b"a: 1\nb: \xff\n")
    assert error == "standard input:2: this is not UTF-8 text; save it as UTF-8"
    assert local_cluster.refused("apply", "-f", "-", stdin="") == "no objects in standard input"


def test_missing_files(local_cluster: HollowCluster, files: Path) -> None:
    for verb in ("apply", "create", "delete", "replace", "get", "describe"):
        error = local_cluster.refused(verb, "-f", "gone.yaml")
        assert error == "cannot read gone.yaml: No such file or directory"
    error = local_cluster.refused("create", "configmap", "c", "--from-file=gone")
    assert error == "cannot read gone: No such file or directory"
    assert "cannot read gone" in local_cluster.refused("patch", "cm/x", "--patch-file=gone")


def test_immutable_fields_and_names_that_are_taken(local_cluster: HollowCluster) -> None:
    local_cluster.run("apply", "-f", "-", stdin=objects.SERVICE)
    error = local_cluster.refused(
        "patch", "svc/web", "-p", '{"spec":{"clusterIP":"10.96.200.200"}}'
    )
    assert "spec.clusterIP" in error
    assert "already exists" in local_cluster.refused("create", "-f", "-", stdin=objects.SERVICE)
    local_cluster.run("delete", "svc/web")


def test_a_file_in_another_namespace_than_the_flag(
    local_cluster: HollowCluster, files: Path
) -> None:
    (files / "n.yaml").write_text(VALID_POD.replace("name: p\n", "name: p\n  namespace: one\n", 1))
    error = local_cluster.refused("apply", "-f", "n.yaml", "-n", "two")
    assert error == 'n.yaml:1: Pod "p" is in namespace "one", which does not match -n "two"'


@pytest.mark.parametrize(
    ("line", "code", "wanted"),
    [
        ("get poods", 1, 'the server doesn\'t have a resource type "poods"'),
        ("get pods -l app=a=b", 1, "app=a=b"),
        ("get pods --field-selector spec.color=red", 1, "spec.color"),
        ("get pods -o yamml", 2, 'unknown output format "yamml"'),
        ("get pods -o jsonpath={.a", 1, "a brace is not closed"),
        ("get", 2, "specify objects"),
        ("get pod/a svc", 2, '"svc" is not TYPE/NAME'),
        ("get pods,svc a", 2, "several types"),
        ("get pod a -l x=y", 2, "name objects or give a selector, not both"),
        ("get pod a -A", 2, "across all namespaces"),
        ("get pods --nope", 2, "No such option '--nope'"),
        ("frobnicate", 2, "No such command 'frobnicate'"),
        ("apply", 2, "-f FILE"),
        ("apply -f x --prune", 2, "--prune needs -l SELECTOR or --all"),
        ("delete pods", 2, "specify which pods"),
        ("delete pod a --all", 2, "exactly one"),
        ("delete pod a --grace-period=0", 2, "add --force"),
        ("delete pod a --timeout=long", 2, '"long" is not a duration'),
        ("delete pod a --cascade=maybe", 2, "--cascade"),
        ("scale deploy/a --replicas=-1", 2, "--replicas"),
        ("scale deploy/a --replicas=x", 2, "--replicas"),
        ("wait pod/a --for=sunshine", 2, "--for=sunshine is not understood"),
        ("label pod/a", 2, "KEY=VALUE"),
        ("label pod/a k=1 k-", 2, '"k" is given twice'),
        ("patch pod/a -p {", 1, "--patch: line 2"),
        ("patch pod/a", 2, "-p or with --patch-file"),
        ("create service clusterip s --tcp=x", 2, '--tcp: "x" is not PORT'),
        ("create configmap c --from-literal=x", 2, '--from-literal: "x" is not KEY=VALUE'),
        ("create --dry-run=client configmap c", 2, "flags go after the type"),
        ("run p --image=i --port=99999", 2, "--port"),
        ("run P! --image=i", 1, "metadata.name"),
        ("explain pods.spec.colour", 1, 'no field "colour"'),
        ("get pods --context=other", 1, 'there is no context "other"'),
    ],
)
def test_invalid_arguments_and_flags(
    local_cluster: HollowCluster, line: str, code: int, wanted: str
) -> None:
    assert wanted in local_cluster.refused(*line.split(), code=code)


def kubeconfig(cluster: HollowCluster, path: Path, **changes: object) -> str:
    """Write a kubeconfig with a modified cluster entry, and return the flag that selects it."""
    tree = yaml.safe_load(cluster.kubeconfig.read_text())
    entry = tree["clusters"][0]["cluster"]
    entry.update(changes)
    path.write_text(yaml.safe_dump({**tree, "current-context": "holdfast"}))
    return f"--kubeconfig={path}"


def test_unusable_kubeconfigs(local_cluster: HollowCluster, files: Path) -> None:
    path = files / "config"
    assert "there is no kubeconfig at" in local_cluster.refused("get", "ns", f"--kubeconfig={path}")
    path.write_text("clusters: [")
    assert "invalid YAML" in local_cluster.refused("get", "ns", f"--kubeconfig={path}")
    assert "default" in local_cluster.run(
        "get", "ns", kubeconfig(local_cluster, path, extensions=[])
    )
    foreign = kubeconfig(local_cluster, path, extensions=[], server="https://127.0.0.1:1")
    assert "127.0.0.1:1" in local_cluster.refused("get", "ns", foreign)


def test_unreachable_control_node(local_cluster: HollowCluster, files: Path) -> None:
    extension = {"name": "holdfast.dev/grpc", "extension": {"endpoints": ["127.0.0.1:1"]}}
    flag = kubeconfig(local_cluster, files / "config", extensions=[extension])
    wanted = "cannot reach the control node at 127.0.0.1:1: connection refused (is it running?)"
    assert local_cluster.refused("get", "ns", flag) == wanted
    # A connection failure is reported once, not once per object.
    text = "---\n".join(map(objects.config, ("a", "b")))
    assert local_cluster.refused("apply", "-f", "-", flag, stdin=text) == wanted


def test_a_certificate_authority_of_another_cluster(
    local_cluster: HollowCluster, files: Path
) -> None:

    key = keys.new()
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "another cluster")])
    now = datetime.datetime.now(datetime.UTC)
    other = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now)
        .not_valid_after(now + datetime.timedelta(hours=1))
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .sign(key, hashes.SHA256())
    )
    pem = other.public_bytes(serialization.Encoding.PEM)
    data = base64.b64encode(pem).decode()
    flag = kubeconfig(local_cluster, files / "config", **{"certificate-authority-data": data})
    assert "certificate is signed by an unknown authority" in local_cluster.refused(
        "get", "ns", flag
    )
