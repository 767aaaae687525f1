"""A feature imports only the features that it declares, and the dependencies have no cycle."""

import re
from graphlib import CycleError, TopologicalSorter

import pytest

from holdfast.api.feature_table import DEPENDENCIES, FEATURES
from tests.tidy.source import all_imports, product


def feature_of(module):
    match = re.match(r"holdfast\.(?:\w+\.features\.(\w+)|(applications))", module)
    return match[match.lastindex] if match and match[match.lastindex] in FEATURES else ""


def test_the_declared_dependencies_are_the_imported_ones():
    pairs = {(feature_of(s.module), feature_of(name)) for s in product() for name in all_imports(s)}
    imported = {pair for pair in pairs if all(pair) and pair[0] != pair[1]}
    declared = {(name, other) for name, others in DEPENDENCIES.items() for other in others}
    assert imported == declared, "update DEPENDENCIES in api/feature_table.py"


def test_the_dependencies_have_no_cycle():
    try:
        TopologicalSorter(DEPENDENCIES).prepare()
    except CycleError as error:
        pytest.fail(
            f"these features import each other: {' → '.join(reversed(error.args[1]))}. Move the"
            " shared name to the feature that owns it, or let one feature add itself to a registry."
        )
