"""The namespace in which a command acts on a project, for every place where that may be."""

import itertools

import pytest

from holdfast.api.errors import ApiError
from holdfast.applications.commands.projects import project_targets
from holdfast.applications.commands.projects.project_targets import (
    ProjectPlace,
    ProjectPresence,
    ProjectUse,
)

# The kubeconfig's namespace and what it has, what the namespace "shop" has, and then the targets
# of `deploy`, `up` and `exec`.
TABLE = """
default Absent   Absent    default shop    shop
default Absent   Started   shop    shop    shop
default Absent   Deployed  refused refused shop
default Started  Absent    default shop    shop
default Started  Started   default shop    shop
default Started  Deployed  default refused refused
default Deployed Absent    default default default
default Deployed Started   default refused refused
default Deployed Deployed  default refused refused
staging Absent   Absent    staging shop    shop
staging Absent   Started   refused shop    shop
staging Absent   Deployed  refused refused refused
staging Started  Absent    staging staging staging
staging Started  Started   staging refused refused
staging Started  Deployed  staging refused refused
staging Deployed Absent    staging staging staging
staging Deployed Started   staging staging staging
staging Deployed Deployed  staging staging staging
"""
ROWS = TABLE.strip().splitlines()


def choose(use, namespace, in_context, in_named):
    context = ProjectPlace(namespace, ProjectPresence(in_context))
    try:
        return project_targets.choose(
            use, "shop", context, ProjectPlace("shop", ProjectPresence(in_named))
        )
    except ApiError:
        return "refused"


@pytest.mark.parametrize("row", ROWS)
def test_the_target(row):
    assert [choose(use, *row.split()[:3]) for use in ProjectUse] == row.split()[3:]


def test_the_table_is_complete():
    cases = itertools.product(("default", "staging"), ProjectPresence, ProjectPresence)
    assert [tuple(row.split()[:3]) for row in ROWS] == [*cases]


@pytest.mark.parametrize("row", ROWS)
@pytest.mark.parametrize("use", ProjectUse)
def test_a_settled_choice_does_not_depend_on_what_was_not_asked(row, use):
    namespace, *presences = row.split()[:3]
    assumed = [each.replace("Started", "Absent") for each in presences]
    places = map(ProjectPlace, (namespace, "shop"), map(ProjectPresence, assumed))
    if project_targets.is_settled(use, *places):
        assert choose(use, namespace, *assumed) == choose(use, namespace, *presences)
    else:
        assert use is ProjectUse.DEPLOY or namespace != "default" or "Deployed" in presences
