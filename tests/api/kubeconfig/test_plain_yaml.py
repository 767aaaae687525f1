"""The reader of plain kubeconfigs agrees with PyYAML, or leaves the text to it."""

import subprocess
import sys

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from holdfast.api.kubeconfig import files, plain_yaml

KUBECTL = b"""\
apiVersion: v1
clusters:
- cluster:
    certificate-authority-data: LS0tLS1+/Q==
    extensions:
    - extension:
        cluster-id: 3411e403-501c-40a5-b430-eb5fbd1a2551
        endpoints:
        - 10.89.0.1:6444
      name: holdfast.dev/grpc
    server: https://10.89.0.1:6443
  name: ada@shop
current-context: ada@shop
kind: Config
preferences: {}
users:
  - name: ada
    user:
      client-key: /home/ada/key.pem
"""
WORDS = st.sampled_from(
    ["a", "b", "/", "No", "null", "1", "1.5e-3", "1:20", "1.2.3:4", "2026-01-02", "1-2-3-4", "{}"]
) | st.text("aeT019+/=._:@- #'\t", max_size=7)
LINES = st.tuples(
    st.sampled_from(["", "", " ", "  ", "    "]),
    st.sampled_from(["", "", "- ", "-", "- - "]),
    st.sampled_from(["", "a: ", "b: ", "a:"]),
    st.just("") | WORDS,
).map("".join)
TREES = st.recursive(
    WORDS, lambda inner: st.lists(inner, max_size=3) | st.dictionaries(WORDS, inner, max_size=3)
)


def test_it_reads_what_kubectl_writes() -> None:
    assert plain_yaml.load(KUBECTL) == yaml.safe_load(KUBECTL)


@pytest.mark.parametrize(
    "text",
    [
        *("", "a", "a:", "a: true", "a: 1:20", "a: 2026-01-02T03:04:05.6-07:00", "a: b:", "a: é"),
        *("a: b # c", 'a: "b"', "a: b\n  c", "a: b\r\n", "a:\n- b\n c: d", "a:\nb: c", "- a"),
    ],
)
def test_it_leaves_other_text_to_pyyaml(text: str) -> None:
    assert plain_yaml.load(text.encode()) is None


@given(st.lists(LINES, max_size=5).map("\n".join) | st.dictionaries(WORDS, TREES).map(yaml.dump))
def test_it_never_disagrees_with_pyyaml(text: str) -> None:
    if (tree := plain_yaml.load(text.encode())) is not None:
        assert tree == yaml.load(text, Loader=yaml.CSafeLoader)


def test_reading_a_saved_kubeconfig_does_not_load_pyyaml(tmp_path) -> None:
    files.save(path := tmp_path / "config", yaml.safe_load(KUBECTL))
    script = (
        "import pathlib, sys; from holdfast.api import kubeconfig;"
        " print(kubeconfig.read((pathlib.Path(sys.argv[1]),)).current, 'yaml' in sys.modules)"
    )
    output = subprocess.check_output([sys.executable, "-c", script, path], text=True)
    assert output == "ada@shop False\n"
