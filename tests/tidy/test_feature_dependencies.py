"""A feature imports only the features that it declares, and no new pair imports each other."""

import re

from holdfast.api.feature_table import DEPENDENCIES, FEATURES, SUBFEATURES
from tests.tidy.source import imports, product

MUTUAL = {
    ("backups", "storagepool"),
    ("backups", "volumes"),
    ("federation", "gateway"),
    ("machines", "storagepool"),
    ("machines", "volumes"),
    ("storagepool", "volumes"),
}
"""Do not add to these. Give one feature a registry, to which the other adds itself."""


def feature_of(module):
    match = re.search(r"\.features\.(\w+)", module)
    return SUBFEATURES.get(match[1], match[1]) if match and match[1] in FEATURES else ""


def test_the_declared_dependencies_are_the_imported_ones():
    pairs = {(feature_of(s.module), feature_of(name)) for s in product() for name in imports(s)}
    imported = {pair for pair in pairs if all(pair) and pair[0] != pair[1]}
    declared = {(name, other) for name, others in DEPENDENCIES.items() for other in others}
    assert imported == declared, "update DEPENDENCIES in api/feature_table.py"
    assert {(a, b) for a, b in declared if a < b and (b, a) in declared} == MUTUAL


def test_the_api_of_a_feature_does_not_import_its_subfeature():
    """The planner and the compiler must know nothing of Compose files."""
    for part, whole in SUBFEATURES.items():
        sources = (each for each in product() if f".api.features.{whole}" in each.module)
        found = [s.module for s in sources if any(f".features.{part}" in n for n in imports(s))]
        assert not found
