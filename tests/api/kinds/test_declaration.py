"""Test that each kind is declared in one place, from which the server's tables are derived."""

from __future__ import annotations

import re
import subprocess
import sys
from collections import Counter
from importlib import import_module
from pathlib import Path

import pytest

from holdfast.api import kinds
from holdfast.api.kinds.declaration import BuiltinKind, KindRules
from holdfast.api.kinds.indexes import NODE
from holdfast.api.kinds.table import conversion, declarations
from holdfast.api.rbac.v1 import rbac_pb2 as rbac
from holdfast.control.access.rbac import defaults
from holdfast.control.registry import strategies
from holdfast.control.registry.strategies.crds import CustomResourceStrategy

WIDGET = ("example.dev", "v1", "Widget", "widgets", "example.v1.example_pb2")


def _run(program: str, *arguments: str) -> list[str]:
    """Run Python source code in a new interpreter and return the words that it prints."""
    return subprocess.check_output([sys.executable, "-c", program, *arguments], text=True).split()


def test_kinds_of_a_new_builtin_module_are_listed_before_the_features(tmp_path: Path) -> None:
    (tmp_path / "zz_widgets.py").write_text(
        f"from {BuiltinKind.__module__} import BuiltinKind\nKINDS = (BuiltinKind(*{WIDGET}),)\n"
    )
    program = (
        "import sys; from holdfast.api import builtin, kinds; builtin.__path__.append(sys.argv[1]);"
        "print(*(kind.resource for kind in kinds.all_kinds()))"
    )
    resources = [kind.resource for kind in kinds.all_kinds()]
    resources.insert(resources.index("servicelevelobjectives.holdfast.dev"), "widgets.example.dev")
    assert _run(program, str(tmp_path)) == resources


def test_declarations_load_no_object_schema() -> None:
    loaded = _run("import sys; from holdfast.api import kinds; kinds.served(); print(*sys.modules)")
    schema_modules = [
        name for name in loaded if re.fullmatch(r"holdfast\.api\.(?!meta\.).*_pb2", name)
    ]
    assert not schema_modules, (
        "in api/builtin, import these inside functions or under TYPE_CHECKING"
    )


def test_a_stored_kind_needs_rules() -> None:
    """`built=True` marks a kind as supported, which means that Holdfast implements it."""
    with pytest.raises(ValueError, match="Widget is supported and stored: declare its `rules`"):
        BuiltinKind(*WIDGET, built=True)


def test_only_one_kind_declares_the_support_of_a_field() -> None:
    """`field_support` has one table per category: `fields`, `values`, `rejected_values`, `reasons`.

    Each table is keyed by the name of a message type or field. The tables of a category are merged
    across kinds, so only one kind may declare a given name in that category.
    """
    counts = Counter(
        (category, name)
        for kind in declarations()
        for category, table in enumerate(kind.field_support)
        for name in table
    )
    assert not [name for (_, name), count in counts.items() if count > 1]


def test_the_node_index_comes_first() -> None:
    for kind in declarations():
        assert NODE not in list(kind.indexes().single)[1:], kind.kind


def test_older_versions_name_their_conversion_module() -> None:
    versions = [(kind, *item) for kind in declarations() for item in kind.older_versions.items()]
    assert versions
    for kind, group_version, module in versions:
        functions = vars(import_module(f"holdfast.api.{module}")).values()
        assert conversion(kind, *group_version).to_stored in functions


@pytest.mark.parametrize("kind", declarations(), ids=lambda kind: kind.resource)
def test_the_default_roles_grant_what_is_declared(kind: BuiltinKind) -> None:
    roles = {role.metadata.name: role for role in defaults.cluster_roles()}

    def lowest_role_allowing(verb: str) -> str | None:
        for name in ("view", "edit", "admin"):
            for rule in roles[name].rules:
                if (
                    kind.group in rule.apiGroups
                    and kind.plural in rule.resources
                    and verb in rule.verbs
                ):
                    return name
        return None

    assert lowest_role_allowing("get") == kind.read_role
    assert lowest_role_allowing("create") == kind.write_role


def test_a_new_kind_is_added_to_the_default_roles() -> None:
    view, edit = rbac.ClusterRole(), rbac.ClusterRole()
    view.metadata.name, edit.metadata.name = "system:aggregate-to-view", "system:aggregate-to-edit"
    widget = BuiltinKind(
        *WIDGET,
        subresources=("scale", "status"),
        rules=KindRules,
        read_role="view",
        write_role="edit",
        built=True,
    )
    defaults.add_declared_rules([view, edit], [widget, widget])
    (read,), (write,) = view.rules, edit.rules
    assert read.apiGroups == write.apiGroups == ["example.dev"]
    assert read.verbs == ["get", "list", "watch"]
    assert read.resources == ["widgets", "widgets/scale", "widgets/status"]
    assert write.verbs == ["create", "delete", "deletecollection", "patch", "update"]
    assert write.resources == ["widgets", "widgets/scale"]


def test_every_strategy_class_is_registered() -> None:
    used = {base for kind in declarations() for base in type(strategies.strategy_of(kind)).__mro__}
    unused = [
        strategy
        for strategy in strategies.Strategy.__subclasses__()
        if strategy.__module__.startswith("holdfast.control.")
        and strategy not in used
        and strategy is not CustomResourceStrategy
    ]
    assert not unused, "add these to STRATEGIES in their module"
