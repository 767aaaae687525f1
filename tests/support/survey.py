"""The leader's survey of problems, on an in-memory cluster."""

from __future__ import annotations

from holdfast.control.planning.overview.survey import ProblemSurvey, ProblemSurveyor
from holdfast.control.planning.planner import Planner
from tests.control.planning.statuses import container
from tests.support.plans import dependencies
from tests.support.world import World

WEB, NODE = "deployments.apps/default/web", "nodes//n1"
NO_IMAGE = container(state={"waiting": {"reason": "ErrImagePull"}})


class SurveyLab:
    """A surveyor of a `World`, which has led for `age_s`."""

    def __init__(self, world: World, age_s: float = 40, live: object = None) -> None:
        planner = Planner(world.cache, dependencies(world))
        planner.hooks.live_data.append(lambda: live)
        self._surveyor = ProblemSurveyor(world.cache, planner, lambda: world.now)
        self.last = ProblemSurvey([])
        world.now += age_s

    async def reasons(self, namespace: str = "") -> dict[str, str]:
        self.last = await self._surveyor.survey(namespace)
        assert all(problem.since and problem.step.text for problem in self.last.problems)
        return {problem.key: problem.reason for problem in self.last.problems}
