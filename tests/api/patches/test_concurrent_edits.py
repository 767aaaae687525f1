"""Test that an edit keeps what someone else has changed meanwhile, or reports a conflict."""

from __future__ import annotations

import json

import pytest
import yaml

from holdfast.api import codec, kinds
from holdfast.api.patches import edits
from holdfast.api.patches.schema import schema_of
from holdfast.api.patches.strategic import merge_object

POD = "apiVersion: v1\nkind: Pod\nmetadata: {name: a, resourceVersion: '1'}\nspec: %s"
CONFIG = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a, resourceVersion: '1'}\n%s"


def rebased(template, original, edited, stored):
    """Return the edit, and the object after the server has applied its patch."""
    kind, before = codec.decode_object(yaml.safe_load(template % original), kinds.by_kind)
    _, now = codec.decode_object(yaml.safe_load(template % stored), kinds.by_kind)
    now.metadata.resourceVersion = "2"
    tree = edits.parse_edit(kind, before, template % edited, kinds.by_kind)
    edit = edits.rebase(kind, before, tree, now)
    patch = json.loads(edit.patch())
    assert patch["metadata"]["resourceVersion"] == "2"
    return edit, merge_object(edit.stored, patch, schema_of(kind.message), "")


def containers(names):
    """Return a spec from words such as "a" or "a:2", which are a name and an image."""
    words = (word.partition(":") for word in names.split())
    items = [{"name": name, "image": image or "1", "resources": {}} for name, _, image in words]
    return json.dumps({"containers": items})


@pytest.mark.parametrize(
    ("original", "edited", "stored", "result", "conflicts"),
    [
        ("a b", "a:2 b", "a b:3", "a:2 b:3", []),
        ("a", "a:2", "a:2", "a:2", []),
        ("a b", "a b c", "d a e b", "d a e b c", []),
        ("a b", "a:2 b", "a", "a:2", []),
        ("a b", "a:2 b", "b a", "b a:2", []),
        ("a b", "b a", "a b:3", "b:3 a", []),
        ("a b", "a:2 b:2", "a:3 b", "a:3 b:2", ["spec.containers[name=a].image"]),
        ("a b", "a b:2", "a", "a", ["spec.containers[name=b]"]),
        ("a b", "a", "a b:3", "a b:3", ["spec.containers[name=b]"]),
        ("a", "a b:2", "a b:3", "a b:3", ["spec.containers[name=b].image"]),
        ("a b c", "b a c", "a c b", "a c b", ["spec.containers"]),
    ],
)
def test_a_list_with_a_merge_key(original, edited, stored, result, conflicts):
    edit, patched = rebased(POD, *map(containers, (original, edited, stored)))
    assert [conflict.path for conflict in edit.conflicts] == conflicts
    assert patched["spec"] == json.loads(containers(result))


@pytest.mark.parametrize(
    ("original", "edited", "stored", "path"),
    [
        (
            "{tolerations: [{key: a}, {key: b}]}",
            "{tolerations: [{key: a}, {key: b}, {key: c}]}",
            "{tolerations: [{key: a}]}",
            "spec.tolerations",
        ),
        (
            "{volumes: [{name: a, emptyDir: {}}]}",
            "{volumes: [{name: a, hostPath: {path: /a}}]}",
            "{volumes: [{name: a, secret: {secretName: a}}]}",
            "spec.volumes[name=a]",
        ),
        (
            "{securityContext: {runAsUser: 1}}",
            "{}",
            "{securityContext: {runAsUser: 1, fsGroup: 2}}",
            "spec.securityContext",
        ),
    ],
)
def test_a_value_that_is_written_whole_conflicts(original, edited, stored, path):
    edit, _ = rebased(POD, original, edited, stored)
    assert ([conflict.path for conflict in edit.conflicts], edit.changes) == ([path], {})


def test_a_file_conflicts_and_its_text_is_not_in_the_message():
    edit, _ = rebased(CONFIG, *(f'data: {{file: "{text}"}}' for text in ("a", r"a\nb", r"a\nc")))
    assert edits.conflict_texts(edit.conflicts[0]) == ["a\n", "a\nb\n", "a\nc\n"]
    assert edit.conflict_message.endswith("has also changed data.file")


def test_entries_of_a_map_are_merged_also_if_one_side_has_emptied_it():
    edit, patched = rebased(CONFIG, "data: {a: x}", "", "data: {a: x, b: z}")
    assert (edit.conflicts, patched["data"]) == ([], {"b": "z"})


@pytest.mark.parametrize(("key", "conflicts"), [("a", ["data.a"]), ("b", [])])
def test_a_key_in_string_data_is_that_key_of_data(key, conflicts):
    edited = f"data: {{a: MQ==}}\nstringData: {{{key}: '3'}}"
    secret = CONFIG.replace("ConfigMap", "Secret")
    edit, patched = rebased(secret, "data: {a: MQ==}", edited, "data: {a: Mg==}")
    assert [conflict.path for conflict in edit.conflicts] == conflicts
    assert patched["data"] == {key: "Mw=="} | {"a": "Mg=="} and "stringData" not in patched
