"""The checks of power cuts pass what was predicted, and notice a difference in either direction."""

import pytest
import yaml

from tests.shapes import files, projects
from tests.shapes.power_cuts import checks, sites
from tests.shapes.power_cuts.checks import LASTING, SITE, LossPrediction, OutageSample, ProjectParts

PARTS = ProjectParts(
    {SITE: ("web", "db"), "web": (), "db": (), "worker": ("db",), "scheduler": ()}, start_s=30
)
OFF_S = 400
STATUS = {
    "machines": [
        {
            "name": "one",
            "outages": [{"service": "db", "seconds": None}, {"service": "web", "seconds": 3}],
            "hostsLost": True,
        },
        {"name": "two", "outages": [{"service": "db", "seconds": 65}], "hostsLost": False},
    ]
}


def _samples(down, until=2000):
    """Return a sample for each second. `down` has the first and last failure of some subjects."""
    spans = {subject: down.get(subject, (-1, -1)) for subject in PARTS.needs}
    return {
        subject: [OutageSample(at, "refused" * (first <= at <= last)) for at in range(until)]
        for subject, (first, last) in spans.items()
    }


def _violations(predicted, down):
    return checks.violations(PARTS, LossPrediction(predicted), _samples(down), OFF_S)


@pytest.mark.parametrize(
    ("predicted", "down"),
    [
        ({}, {}),
        ({}, {SITE: (0, 5)}),
        ({"db": 65}, {"db": (0, 95), SITE: (0, 95)}),
        ({"db": 65}, {}),
        ({"db": 65}, {"db": (0, 70), SITE: (0, 70), "worker": (10, 150)}),
        ({"db": 20, "web": 65}, {"web": (0, 90), SITE: (0, 90)}),
        ({"db": LASTING}, {"db": (0, 450), SITE: (2, 460)}),
        ({"db": LASTING}, {"db": (0, 450), SITE: (0, 460), "worker": (0, 700)}),
        ({"scheduler": LASTING}, {"scheduler": (0, 450)}),
        ({SITE: LASTING}, {SITE: (0, 450)}),
    ],
)
def test_a_cut_that_keeps_to_its_prediction_passes(predicted, down):
    assert _violations(predicted, down) == []


@pytest.mark.parametrize(
    ("predicted", "down", "violation"),
    [
        ({}, {SITE: (0, 6)}, "the site was down at 6 s and at 6 s, but the prediction (no outage)"),
        ({}, {"worker": (0, 20)}, "worker was down at 6 s and at 20 s"),
        ({}, {SITE: (430, 431)}, "the site was down at 430 s"),
        ({"scheduler": 300}, {SITE: (0, 60)}, "the site was down at 6 s"),
        ({"db": 65}, {"db": (0, 96)}, "db was down at 96 s and at 96 s, but the prediction (65 s)"),
        ({"db": 65}, {"db": (0, 70), SITE: (0, 120)}, "the site was down at 96 s"),
        ({"db": 65}, {"web": (0, 70)}, "web was down at 6 s"),
        ({"db": 65}, {"worker": (0, 191)}, "worker was down at 191 s"),
        ({"db": 65}, {SITE: (430, 440)}, "the site was down at 430 s"),
        ({"db": LASTING}, {"db": (0, 581), SITE: (0, 450)}, "db was down at 581 s"),
        ({"db": LASTING}, {"db": (0, 300), SITE: (0, 450)}, "db should be down until the machine"),
        ({"db": LASTING}, {"db": (0, 450), SITE: (0, 300)}, "the site should be down until"),
        ({"scheduler": LASTING}, {}, "scheduler should be down until the machine returns"),
        ({SITE: LASTING}, {}, "the site should be down until the machine returns"),
        ({"cache": 3}, {}, "the prediction names cache, which the project does not run"),
    ],
)
def test_a_cut_that_differs_from_its_prediction_fails(predicted, down, violation):
    (found,) = _violations(predicted, down)
    assert found.startswith(violation)


def test_a_subject_must_be_observed_and_must_work_in_the_end():
    samples = _samples({"scheduler": (0, 450)}, until=440) | {"web": []}
    assert checks.violations(PARTS, LossPrediction({"scheduler": LASTING}), samples, OFF_S) == [
        "web was not observed while the machine was off",
        "scheduler has not come back: refused",
    ]


@pytest.mark.parametrize(
    ("predicted", "down", "now", "may"),
    [
        ({}, {}, 89, False),
        ({}, {}, 90, True),
        ({"db": LASTING}, dict.fromkeys((SITE, "db", "worker"), (0, 999)), 90, True),
        ({"scheduler": 300}, {"scheduler": (0, 305)}, 310, False),
        ({"scheduler": 300}, {"scheduler": (0, 305)}, 320, True),
        ({"scheduler": 300}, {"scheduler": (0, 999)}, 380, False),
        ({"scheduler": 300}, {"scheduler": (0, 999)}, 391, True),
    ],
)
def test_the_machine_stays_off_until_the_passing_outages_end(predicted, down, now, may):
    assert checks.may_switch_on(PARTS, LossPrediction(predicted), _samples(down, now), now) is may


@pytest.mark.parametrize(
    ("acknowledged", "stored", "found"),
    [
        (["a", "b"], ["b", "unconfirmed", "a"], []),
        (["a", "b", "c"], ["a"], ["2 of 3 rows are lost, such as b"]),
        ([], ["a"], ["no rows were acknowledged"]),
    ],
)
def test_every_acknowledged_order_must_be_stored(acknowledged, stored, found):
    assert checks.lost("rows", acknowledged, stored) == found


def test_the_prediction_is_that_of_the_machine():
    assert LossPrediction.of(STATUS, "one").seconds == {"db": LASTING, "web": 3, SITE: LASTING}
    assert LossPrediction.of(STATUS, "two").seconds == {"db": 65}
    assert LossPrediction.of(STATUS, "three").seconds == {}


def test_a_lasting_outage_is_a_dependence():
    found = checks.dependence(STATUS, ("one", "two", "three"))
    assert found == ["db still needs one", "the site still needs one"]


def test_the_description_has_each_outage_beside_its_prediction():
    prediction = LossPrediction({"db": 65, "web": 20, "scheduler": LASTING})
    samples = _samples({SITE: (0, 71), "db": (0, 68), "scheduler": (0, 425)})
    assert checks.describe(PARTS, prediction, samples, OFF_S) == (
        "the site 71 s (65 s), web up (20 s), db 68 s (65 s),"
        " scheduler on + 25 s (until it returns)"
    )
    assert checks.describe(PARTS, LossPrediction({}), _samples({}), OFF_S) == "nothing happens"


@pytest.mark.parametrize("seed", range(1, 41))
def test_every_service_that_keeps_running_is_watched(seed):
    shape, releases = projects.draw(seed)
    document = yaml.safe_load(files.project_files(shape, releases[0], "TRACKER")["compose.yaml"])
    lasting = {name for name, each in document["services"].items() if each["restart"] != "no"}
    assert sites.parts_of(shape).needs.keys() == {SITE, *lasting}
