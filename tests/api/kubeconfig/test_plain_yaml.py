"""Compare the reader of plain kubeconfigs with PyYAML."""

from __future__ import annotations

import itertools

import pytest
import yaml

from holdfast.api.kubeconfig import plain_yaml

KUBECONFIG = b"""\
apiVersion: v1
clusters:
- cluster:
    certificate-authority-data: LS0t+/Cg==
    extensions:
    - extension:
        cluster-id: 0191e2f0-1234-7abc-8def-0123456789ab
        endpoints:
        - 10.0.0.1:6444
      name: holdfast.dev/grpc
    server: https://10.0.0.1:6443
  name: admin@home
preferences: {}
users:
"""


def is_read_like_pyyaml(text: str) -> bool:
    """Return whether the text is in the subset, and check the result if so."""
    try:
        tree = plain_yaml.parse(text.encode())
    except ValueError:
        return False
    assert tree == yaml.load(text, Loader=yaml.CSafeLoader), text
    return True


def test_kubeconfig_is_in_the_subset() -> None:
    assert is_read_like_pyyaml(KUBECONFIG.decode())


@pytest.mark.parametrize(
    "value",
    [
        "No",
        "null",
        "1",
        "1.5",
        "1:30",
        "2020-01-01",
        "'a'",
        "a #b",
        "a:",
        "*a",
        "|",
        "[]",
        "é",
        "a\r",
    ],
)
def test_other_values_are_left_to_pyyaml(value: str) -> None:
    assert not is_read_like_pyyaml(f"key: {value}\n")


def test_every_short_document_is_read_like_pyyaml_or_left_to_it() -> None:
    forms = ("a:", "b: c", "- d", "- e:", "- f: g")
    lines = [indent + form for indent in ("", "  ", "    ") for form in forms]
    documents = map("\n".join, itertools.product(lines, repeat=4))
    assert sum(map(is_read_like_pyyaml, documents)) > 1000
