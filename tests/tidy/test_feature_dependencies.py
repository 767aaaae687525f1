"""A feature imports only the features that it declares, and no new pair imports each other."""

import re

from holdfast.api.feature_table import DEPENDENCIES, FEATURES
from tests.tidy.source import imports, product

MUTUAL = set()
"""Do not add to these. Give one feature a registry, to which the other adds itself."""


def feature_of(module):
    match = re.match(r"holdfast\.(?:\w+\.features\.(\w+)|(applications))", module)
    return match[match.lastindex] if match and match[match.lastindex] in FEATURES else ""


def test_the_declared_dependencies_are_the_imported_ones():
    pairs = {(feature_of(s.module), feature_of(name)) for s in product() for name in imports(s)}
    imported = {pair for pair in pairs if all(pair) and pair[0] != pair[1]}
    declared = {(name, other) for name, others in DEPENDENCIES.items() for other in others}
    assert imported == declared, "update DEPENDENCIES in api/feature_table.py"
    assert {(a, b) for a, b in declared if a < b and (b, a) in declared} == MUTUAL
