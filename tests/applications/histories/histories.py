"""Draws the commands of one history, lets the cluster carry them out, and checks what runs."""

from __future__ import annotations

import contextlib
import random
from collections import Counter
from collections.abc import Callable
from dataclasses import replace

from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease, ReleaseOptions
from holdfast.api.errors import ApiError
from holdfast.applications.compose.known_values import KnownValues
from holdfast.applications.compose.projects import ComposeProject
from holdfast.applications.compose.value_rule import ValueAnswer
from holdfast.applications.model import kinds, records
from holdfast.applications.operations.client import ReleaseRequest
from tests.applications.histories import clones, projects
from tests.applications.histories.client import Client
from tests.applications.histories.clones import Clone, Values
from tests.applications.histories.expectations import Command, Expectation
from tests.applications.histories.machine import CODE, DATABASES, FAULTS, Image, Machine
from tests.applications.histories.projects import Project
from tests.support.releases import Shop

FAMILY = 10
"""How many seeds in a row differ only in their last round, so that the rest need run only once."""
ROUNDS = (0, 0, 1, 1, 2, 3)
"""The choices of how many rounds lie between the first release and the last round."""
COMMANDS = (1, 1, 1, 2, 2, 3)
"""The choices of how many commands overlap in a round."""
TICKS_MAX = 200
_ORIGINAL, _COPY = "default", "copy"
_INGRESSES = "ingresses.networking.k8s.io"


class History:
    """One application, its authors, and what goes wrong. A violation raises AssertionError."""

    def __init__(self, family: int, trace: Callable[[str], None] = lambda _: None) -> None:
        self._rng, self._trace = random.Random(f"family {family}"), trace
        self._values_rng = random.Random(f"values {family}")
        self._machine = Machine(family)
        self._client, self._expected = Client(self._machine, _ORIGINAL), Expectation()
        self._commands: dict[str, Command] = {}  # by their summaries, which a repeat keeps
        self._begun, self._ended = set[str](), set[str]()  # the uids of releases
        self._serial, self._has_news = 0, False
        self._may_lag = False  # whether a release may have ended before its pods have started
        self._project = projects.draw(self._rng, self._publish(CODE), self._publish(DATABASES))
        self._project = replace(self._project, has_env_file=self._values_rng.random() < 0.5)
        self._machine.shares_media = bool(self._project.sharing)
        self._machine.cache.subscribe(kinds.RELEASES, self._note_news)
        self._machine.on_database_ready = self._note_database
        self.counts: Counter[str] = Counter()

    async def begin(self) -> None:
        """Run all that the seeds of the family have in common."""
        rng, machine = self._rng, self._machine
        await machine.boot()
        await machine.node("n1")
        Shop(machine).change_leader()
        if rng.random() < 0.1:
            self._project = replace(self._project, code=self._publish(CODE, rng.choice(FAULTS)))
        await self._stage()
        await self._deploy()
        await self._finish()
        for _ in range(rng.choice(ROUNDS)):
            await self._round()

    async def end(self, seed: int) -> None:
        """Run the last round of a seed."""
        self._rng.seed(seed)
        self._values_rng.seed(f"values {seed}")
        self._machine.rng.seed(seed)
        await self._round()

    async def _round(self) -> None:
        """Type commands that overlap, and check what runs once the cluster rests."""
        rng = self._rng
        await self._begin_round(rng.random())
        for left in reversed(range(rng.choice(COMMANDS))):
            await self._stage()
            await rng.choice((self._edit, self._edit, self._edit, self._set, self._undo))()
            for _ in range(rng.choice((0, 1, 2, 4)) if left else 0):
                await self._tick(1)
        await self._finish()

    async def _begin_round(self, chance: float) -> None:
        is_original = self._client.namespace == _ORIGINAL
        if chance < 0.06:
            await self._take_down(with_data=is_original and chance < 0.02)
        elif chance < 0.12 and is_original and self._is_sound():
            await self._copy()
        elif chance < 0.24 and self._is_sound():
            await self._make_mistake()
        elif chance < 0.36 and self._is_sound():
            self._note("an old pod will crash")
            self._machine.crash_soon(self._client.namespace)

    def _note(self, event: str) -> None:
        self.counts[event] += 1
        self._trace(event)

    def _next(self) -> int:
        self._serial += 1
        return self._serial

    def _publish(self, repository: str, fault: str = "", tag: str = "") -> str:
        image = Image(repository, self._next(), fault)
        return self._machine.images.publish(image, tag or str(image.version))

    @property
    def _converted(self) -> Image | None:
        return self._machine.databases.get(self._client.namespace)

    def _is_sound(self) -> bool:
        return self._expected.good is not None and not self._expected.good.broken(self._converted)

    async def _edit(self) -> None:
        for _ in range(self._rng.choice((0, 1, 2, 2, 3, 3, 4, 5))):
            self._project = self._edited(self._project)
        await self._deploy()

    def _edited(self, project: Project) -> Project:
        rng = self._rng
        fault = rng.choice(FAULTS) if rng.random() < 0.6 else ""
        match rng.randrange(14):
            case 0 | 1 if project.source == "always" and not self._is_waiting():
                self._note("a tag moves")
                self._publish(CODE, fault, project.code.rpartition(":")[2])
            case 0 | 1 | 2:
                project = replace(project, code=self._publish(CODE, fault))
            case 3 | 4:
                fault = "db crashes" if rng.random() < 0.25 else ""
                project = replace(project, database=self._publish(DATABASES, fault))
            case 5 | 6:
                role = rng.choice([*project.names])
                project = projects.renamed(project, role, f"{rng.choice('az')}{role}{self._next()}")
            case 7:
                project = replace(project, color=f"color{self._next()}")
            case 8:
                project = replace(project, settings=f"level={self._next()}")
            case 9:
                project = projects.with_media_moved(project)
            case 10:
                project = projects.with_worker_toggled(project)
            case 11:  # A colleague's clone has other files in the writable folder.
                upload = rng.choice(("", f"photo{self._next()}"))
                project = replace(project, upload=upload, directory="/home/b/shop")
            case _ if good := self._expected.good:  # `git revert`
                project = good.project
        return project

    def _is_waiting(self) -> bool:
        """A tag that moves while a release waits could stand for either image."""
        return not all(r.status.number or records.is_finished(r) for r in self._client.releases)

    async def _send(self, command: Command, request: ReleaseRequest) -> None:
        summary = f"{command.verb} #{self._next()}"
        self._commands[summary] = command._replace(serial=self._serial)
        self._trace(f"{summary}: {command}")
        await self._client.send(request, summary)

    def _must_detach(self, project: Project) -> bool:
        state = self._expected.state
        return state is not None and state.project.media_roles != project.media_roles

    async def _deploy(self) -> None:
        if not (self._is_idle() or self._has_stored_dotenv()):
            await self._finish()
        project, published = self._project, self._machine.images.published
        verb, detaches = "up" if self._rng.random() < 0.2 else "deploy", self._must_detach(project)
        options = ReleaseOptions(unwatched=verb == "up", allowDetach=detaches)
        options.allowServiceRemoval = True
        images = published[project.code], published[project.database]
        known = self._client.known(is_deploy=verb == "deploy")
        loaded, values = self._load(project, known)
        filled = frozenset(self._client.stored.keys() & {*clones.REFERRED})
        command = Command(verb, project, images, detaches, filled=filled, values=values)
        command = command._replace(is_compared=known.is_deploy, has_waited=not self._is_idle())
        await self._send(command, await self._client.deploying(project, loaded, options))

    def _is_idle(self) -> bool:
        return all(map(records.is_finished, self._client.releases))

    def _has_stored_dotenv(self) -> bool:
        description = self._client.description
        is_compared = description is not None and description.values.compared
        return is_compared and self._client.stored.keys() >= {*clones.REFERRED}

    def _load(self, project: Project, known: KnownValues) -> tuple[ComposeProject, Values]:
        """Read the files on one of the machines, and return what must become of the values."""
        rng, names = self._values_rng, project.variables
        store = {name: value.decode() for name, value in known.stored.items()}
        own = {"COLOR": project.color, "PASSWORD": projects.PASSWORD}
        own |= {"BANNER": rng.choice("ab")} if rng.random() < 0.5 else {}
        if not (self._has_stored_dotenv() and self._is_idle()):
            clone = Clone(own | {n: store[n] for n in store.keys() & names}, {})
            if self._has_stored_dotenv():
                clone = Clone(None, {})
            loaded = projects.load(project, clone, known, ValueAnswer.REPLACE)
            values = clones.replacing(clone, store, names)
            if (
                clone.dotenv is None
                and "BANNER" not in loaded.services[project.names["web"]]["environment"]
            ):
                values.references.pop("BANNER", None)  # A release is about to remove it.
            return loaded, values if known.is_deploy else values._replace(storing={})
        shell = rng.choice(({}, {}, {}, {"RESET": "yes"}, {"RESET": clones.RESET_DEFAULT}))
        machines = {
            "its author's clone": Clone(own, shell),
            "a colleague's clone": Clone(
                {"COLOR": "pink", "PASSWORD": "dev", "BANNER": "dev"}, shell
            ),
            "a clone that agrees": Clone({n: store[n] for n in store.keys() & names}, shell),
            "a clone without .env": Clone(None, shell),
            "a shell with COLOR": Clone(None, shell | {"COLOR": "gray"}),
        }
        last_shell = self._expected.state.shell
        for name, clone in machines.items():
            ledger = projects.load(project, clone, known).remarks.values
            found = {each.name for each in ledger.disagreements}
            wanted = clones.disputed(clone, store, last_shell, names)
            assert found == wanted, f"{name} stops over {sorted(found)}, not {sorted(wanted)} (I23)"
        name, answer = rng.choice([*machines]), rng.choice([*ValueAnswer])
        self._note(f"{name} would {answer}")
        loaded = projects.load(project, clone := machines[name], known, answer)
        if answer is ValueAnswer.KEEP:
            return loaded, clones.keeping(clone, store, last_shell, names)
        return loaded, clones.replacing(clone, store, names)

    async def _make_mistake(self) -> None:
        """Request what must be refused. Nobody commits these files."""
        good, options = self._expected.good.project, ReleaseOptions()
        project = replace(good, code=self._publish(CODE))
        known, kind = self._client.known(is_deploy=True), self._rng.randrange(4)
        is_blank = known.is_first and not (good.has_env_file or "COLOR" in known.stored)
        match kind:
            case _ if is_blank:  # `up` in a clone without .env
                known, options = known._replace(is_deploy=False), ReleaseOptions(unwatched=True)
            case 0:
                project = replace(project, database=f"{DATABASES}:mistyped")
            case 1:
                project = replace(project, has_unknown_value=True)
            case 2 if good.names_database_volume:  # The old database would run beside the new one.
                project = projects.renamed(project, "db", "other")
                options = ReleaseOptions(unwatched=True, keepOrphans=True)
            case _:
                project = replace(project, media_roles=())
        self._trace(f"a mistake: {project}")
        loaded = projects.load(project, Clone(None, {}), known, ValueAnswer.KEEP)
        request = await self._client.deploying(project, loaded, options)
        await self._send(Command("mistake"), request)

    async def _set(self) -> None:
        """Store a variable, give one to a single service, or release the staged ones."""
        name, value = self._rng.choice(("DEBUG", "REGION")), f"value{self._next()}"
        if (spec := self._client.running) is None:
            return
        name = self._values_rng.choice((name, name, name, "COLOR", "PASSWORD", "PASSWORD", ""))
        code = [each.name for each in spec.services if "db" not in each.name]
        is_for_one = name == "REGION" and self._values_rng.random() < 0.6
        services = (self._values_rng.choice(code),) if is_for_one else ()
        assigned = {name: value} if name else {}
        command = Command("set", variables=(*assigned.items(),), services=services)
        await self._send(command, self._client.setting(assigned, services))

    async def _stage(self) -> None:
        """Perhaps stage a value. A release that waits may or may not have read it."""
        if self._values_rng.random() >= 0.2 or self._is_waiting():
            return
        name = self._values_rng.choice(("DEBUG", "COLOR", "PASSWORD", "PASSWORD"))
        value = f"staged{self._values_rng.randrange(10**6)}"
        with contextlib.suppress(ApiError):
            await self._client.stage(name, value)
            self._expected.store[name] = value
            self._note(f"{name} is staged")

    async def _undo(self) -> None:
        known = self._expected.served
        try:
            choice = self._values_rng.choice(("", "", "Restore"))
            request = self._client.undoing(self._rng.choice((0, 0, *sorted(known)[-3:])), choice)
        except ApiError:
            await self._edit()
            return
        undo = request.spec.undo
        detaches = undo.target in known and self._must_detach(known[undo.target].project)
        request.spec.options.allowDetach = detaches
        command = Command("undo", allows_detach=detaches, target=undo.target, current=undo.current)
        await self._send(command._replace(restores=bool(choice)), request)

    async def _take_down(self, *, with_data: bool) -> None:
        self._note("down with data" if with_data else "down")
        await self._client.take_down(with_data=with_data)
        await self._await_rest()
        assert not self._machine.programs(self._client.namespace), "programs outlast `down`"
        self._expected.good = None
        if with_data:
            self._expected = Expectation()
            self._machine.storage.clear()
            self._machine.databases.clear()
        await self._deploy()
        if with_data:
            await self._finish()

    async def _copy(self) -> None:
        """Copy the application. All later commands are for the copy."""
        original, self._client = self._client, Client(self._machine, _COPY)
        self._machine.freeze(_ORIGINAL)
        request = await self._client.copying(original)
        self._machine.copy_data(_ORIGINAL, _COPY)
        self._expected = Expectation(self._expected.good, store=self._expected.store)
        await self._send(Command("copy"), request)
        await self._finish()

    async def _tick(self, seconds: float) -> None:
        """Let time pass. The leader may be lost between any two reconciles."""
        steps_left = self._rng.randrange(30) if self._rng.random() < 0.1 else -1

        def after_step() -> None:
            nonlocal steps_left
            steps_left -= 1
            if steps_left == -1:
                self._note("the leader changes")
                Shop(self._machine).change_leader()
            if self._has_news:
                self._follow()

        await self._machine.run_for(seconds, after_step)

    def _note_database(self, namespace: str, image: Image) -> None:
        if namespace == self._client.namespace:
            self._expected.note_database(image)

    def _note_news(self, _: object) -> None:
        self._has_news = True

    def _follow(self) -> None:
        """Give the model the releases that have begun or ended since the last step."""
        self._has_news = False
        releases, waiting = self._client.releases, []
        for release in releases:
            uid, status = release.metadata.uid, release.status
            command = self._commands[release.spec.summary]
            if not (status.number or records.is_finished(release)):
                waiting.append(command)
            elif uid not in self._begun:
                self._begun.add(uid)
                if command.verb == "undo":
                    command = command._replace(since=self._verbs_since(command.target, release))
                owed = self._expected.owed
                is_next = command == owed[0] if owed else not waiting
                assert is_next, f"{release.spec.summary} has overtaken an older request"
                has_served = any(each.status.phase == "Watching" for each in releases)
                if status.number:
                    self._expected.begin(command, status.number, has_served=has_served)
            if records.is_finished(release) and uid not in self._ended:
                self._ended.add(uid)
                self._follow_end(command, release)

    def _verbs_since(self, number: int, undo: ApplicationRelease) -> tuple[str, ...]:
        return tuple(
            "apply" if verb == "set" and each.status.stagedVariables else verb
            for each in self._client.history
            if each.status.number > number and each != undo and not records.was_rolled_back(each)
            for verb in [self._commands[each.spec.summary].verb]
        )

    def _follow_end(self, command: Command, release: ApplicationRelease) -> None:
        status = release.status
        self._trace(f"  {release.spec.summary} is {status.phase} {status.number} {status.message}")
        self.counts[f"{command.verb} {status.phase}"] += 1
        # A rollback does not wait for its pods if another request does.
        is_followed = status.phase == "Failed" and release != self._client.releases[-1]
        self._may_lag |= is_followed or command.verb in ("up", "copy")
        if status.number:
            self._expected.end(status.phase, status.number, self._converted)
        else:
            self._expected.dismiss(command, status.phase)

    async def _await_rest(self) -> None:
        """Let time pass, and faster while nothing happens."""
        machine, seconds = self._machine, 0.0
        for _ in range(TICKS_MAX):
            revision = machine.cache.revision
            await self._tick(seconds)
            if machine.is_busy:
                seconds = 1
            elif all(map(records.is_finished, self._client.releases)):
                if not (self._may_lag and self._is_sound() and machine.is_rolling_out):
                    self._may_lag = False
                    return
                seconds = 2
            else:
                seconds = min(120, 4 * seconds + 1 if machine.cache.revision == revision else 11)
        raise AssertionError(f"a release or a start does not end: {self._client.releases[-1:]}")

    async def _finish(self) -> None:
        await self._await_rest()
        self._check_programs()
        if self._rng.random() < 0.1:  # A result is final, and nothing else decides later.
            await self._tick(700)
            await self._await_rest()
            self._check_programs()
        kept = await self._machine.collect_images(self._client.namespace)
        for number in (release.status.number for release in self._client.history):
            if state := self._expected.served.get(number):
                assert state.code.digest in kept, f"the image of release {number} is gone"

    def _check_programs(self) -> None:
        machine, expected, namespace = self._machine, self._expected, self._client.namespace
        assert not expected.owed, f"variables are gone: {expected.owed}"
        stored = {name: value.decode() for name, value in self._client.stored.items()}
        assert stored == expected.store, f"the stored variables are {stored}, not {expected.store}"
        if expected.good is None:
            return
        # After an `up` of something broken, old pods may run on, and others wait.
        is_sound = self._is_sound()
        running = machine.programs(namespace) if is_sound else machine.templates(namespace)
        wanted = expected.good.programs
        extra, missing = Counter(running) - Counter(wanted), Counter(wanted) - Counter(running)
        assert running == wanted, f"the result is untrue: {[*extra]} run, and not {[*missing]}"
        hosts = [r.host for each in machine.all(_INGRESSES, namespace) for r in each.spec.rules]
        served = [projects.HOST] if namespace == _ORIGINAL else []
        assert hosts == served, f"the result is untrue: the hosts are {hosts}"
