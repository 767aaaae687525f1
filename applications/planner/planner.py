"""The planner, which turns a description, the previous release and the live objects into steps.

The leader calls `transitions.next_description`, resolves the images, and then calls `plan`. A
client calls `preview`, for a dry run and to refuse a mistake before it builds.

A release may follow one that is in its last step. It then takes over that one's changes, so that a
failure returns to the last good release (I20). If that one was undone, and another has served
since, a failure returns to the latter.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec, ServiceChange
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.gateway.gateway import COMPRESSION_ANNOTATION
from holdfast.api.objects.release_marks import DESCRIBED, RELEASE
from holdfast.applications.model import (
    changes,
    descriptions,
    edited_hosts,
    handovers,
    image_volumes,
    names,
    objects,
    records,
    refusals,
    renames,
    stops,
    stored_variables,
)
from holdfast.applications.model.changes import DescribedObject
from holdfast.applications.model.merge import AllFields
from holdfast.applications.model.names import CLAIM, WORKLOADS, ObjectName
from holdfast.applications.model.observation import variables_key
from holdfast.applications.model.records import (
    ObjectChange,
    PlannedStep,
    RecordedObject,
    ReleaseBasis,
    ReleasePhase,
    ReleaseRecord,
    StepPurpose,
)
from holdfast.applications.planner import (
    compilation,
    failures,
    guards,
    orphans,
    restarts,
    rollbacks,
    service_changes,
    steps,
    transitions,
)

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease, ApplicationValues
    from holdfast.applications.model.descriptions import Description
    from holdfast.applications.model.merge import Tree
    from holdfast.applications.model.observation import ObservedApplication
    from holdfast.applications.planner.rollbacks import Reversal

_ENDS = ("Complete", "Failed")


class ReleasePlan(NamedTuple):
    """All that a release does."""

    record: ReleaseRecord
    warnings: Sequence[str]
    number: int
    """The number that the release gets."""
    fallback: int
    """The number of the release to which a failure returns, or 0."""
    is_unchanged: bool
    """Whether there is nothing to release."""
    kept: Sequence[str] = ()
    """The stored variables that stay, although the request has other values for them."""
    reused: Sequence[str] = ()
    """The values that the request's author did not have, and that the previous release gave."""
    staged: Sequence[str] = ()
    """The staged variables that it releases."""
    rotated: Sequence[str] = ()
    """The stored passwords that a rollback keeps."""
    services: Sequence[ServiceChange] = ()
    """What it does to each service, for its author."""

    @property
    def changes(self) -> list[ObjectChange]:
        """The one change of each object, from the live one to the released one, in order."""
        found: dict[ObjectName, ObjectChange] = {}
        for change in records.lasting_changes(self.record.steps):
            found[change.key] = change._replace(before=found.pop(change.key, change).before)
        return [*found.values()]


def preview(
    release: ApplicationRelease,
    values: ApplicationValues,
    basis: ReleaseBasis,
    observed: ObservedApplication,
) -> ReleasePlan:
    """Return the plan that a request would get if its new images declared nothing.

    Its description must have its defaults. Raises ApiError.
    """
    described = transitions.next_description(release.spec, values, basis, observed)
    return plan(release, described, basis, observed)


def plan(
    release: ApplicationRelease,
    described: transitions.NextDescription,
    basis: ReleaseBasis,
    observed: ObservedApplication,
) -> ReleasePlan:
    """Return the plan of a release. Raises one ApiError with everything that must change."""
    name = described.description.spec.name
    restore = "Secret", records.data_restore_name(release.spec.application)
    if restore in {*observed.own, *observed.others} and not release.spec.options.restoresData:
        raise ApiError(
            Reason.CONFLICT,
            "the application's data is being restored. If that was interrupted, complete it:"
            f" holdfast app undo --restore-data -a {name} -n {observed.namespace}",
        )
    result = _Planner(release, described.description, basis, observed).run()
    return result._replace(
        warnings=[*described.warnings, *result.warnings],
        kept=described.kept,
        reused=described.reused,
        staged=described.staged,
        services=service_changes.summarize(result, basis.previous, release.spec.options),
    )


class _Planner:
    """Makes one plan."""

    def __init__(
        self,
        release: ApplicationRelease,
        description: Description,
        basis: ReleaseBasis,
        observed: ObservedApplication,
    ) -> None:
        self._name, self._request, self._options = (
            release.metadata.name,
            release.spec,
            release.spec.options,
        )
        self._basis, self._observed, self._live = basis, observed, observed.live
        self._previous = previous = basis.previous
        self._bases = previous.objects if previous else {}
        self._running = previous.description.spec if previous else ApplicationSpec()
        self._is_description = self._request.HasField("description")
        self._is_site = description.spec.layout == descriptions.SITE
        selected = transitions.selected_services(self._request)
        begun, unwritten = self._split_failure()
        self._unwritten = {change.key for change in unwritten}
        # A variable may be all that a first release lacked, so the next change writes the rest of
        # it, unless the application was removed meanwhile.
        is_intact = all(c.key in self._live for c in begun if c.kind in WORKLOADS and c.after)
        self._resumes = bool(unwritten) and is_intact and not self._is_description
        if self._resumes and self._request.HasField("overrides"):
            selected = {service.name for service in description.spec.services}
        self._selected = compilation.pod_owners(description, selected)
        self._volumes = image_volumes.assign(
            description.spec,
            self._running,
            self._live,
            selected,
            allows_detach=self._options.allowDetach,
        )
        self._description = description._replace(spec=self._volumes.spec)
        released = previous.description.values.stored if previous else {}
        if self._is_description and not self._options.adopts:
            self._description = stored_variables.given_to_code(self._description, released)
        self._spec = self._volumes.spec
        self._has_workloads = any(kind in WORKLOADS for kind, _ in self._live)
        self._warnings = [*self._volumes.warnings]
        if not (self._options.adopts or self._request.HasField("undo")):
            self._warnings += stored_variables.unused_warnings(self._description, released)
        self._flags = f"-a {self._spec.name} -n {observed.namespace}"
        self._recreated = self._workloads_of(self._options.recreatedServices)
        self._scaled = self._workloads_of(self._options.scaledServices)
        self._replaced_variables = stored_variables.by_service(self._request, description)

    def run(self) -> ReleasePlan:
        """Return the plan. Raises ApiError."""
        described = self._describe()
        wanted = self._changes(described)
        is_first, fallback_number, reversal = self._find_fallback()
        passwords = self._rotated_passwords(reversal)
        reversal = rollbacks.with_passwords(reversal, passwords, self._observed)
        salt = self._description.values.salt
        is_idle = (
            self._previous is not None
            and descriptions.with_salt(self._previous.description, salt) == self._description
            and not any(changes.is_material(each) for each in wanted.values() if each.kind != "Job")
        )
        wanted |= {each.key: each for each in self._kept_jobs(wanted, is_idle=is_idle)}
        # The objects of a release that has failed and stayed are there, but have never been good.
        current = records.in_effect(self._basis.history)
        is_retry = self._is_description and (
            current is None or current.status.phase == ReleasePhase.FAILED
        )
        is_unchanged = (
            is_idle and not is_retry and not any(map(changes.is_material, wanted.values()))
        )
        result = {**self._live, **{key: each.after for key, each in wanted.items()}}
        trees = {key: tree for key, tree in result.items() if tree is not None}
        replaced = {key for key in wanted if self._replaces_pods(wanted[key], wanted)}
        if problems := [*self._problems(wanted, trees, replaced, has_served=not is_first)]:
            raise refusals.error_of(problems)
        self._warnings += self._shadowed_variables(wanted, trees)

        # Until a first release has succeeded, each of its successors answers for all workloads.
        is_unproven = is_retry or is_first or self._cuts_first_short()
        everything = self._complete(wanted, reversal, awaits_all=is_unproven)
        restarting, old_addresses = self._restarts(replaced)
        record = ReleaseRecord(
            self._description,
            self._with_leftovers(described),
            fallback=reversal.record,
            is_first=is_first,
            old_addresses=old_addresses,
        )
        number = self._basis.history[-1].status.number + 1 if self._basis.history else 1
        awaited = [each.key for each in everything if self._is_awaited(each)]
        ordered = steps.in_order(record, self._selected, everything, awaited, (self._name, number))
        ordered = handovers.with_stops([*restarting, *ordered])
        if self._is_watched(replaced):
            starts = any(_starts_pods(each, replaced) for each in everything if each.key in awaited)
            record = record._replace(steps=ordered, is_watched=starts or is_unproven)
        else:
            record = record._replace(steps=[_without_waits(step) for step in ordered])
        warnings = [*dict.fromkeys(self._warnings)]
        rotated = sorted(passwords)
        return ReleasePlan(record, warnings, number, fallback_number, is_unchanged, rotated=rotated)

    def _workloads_of(self, services: Sequence[str]) -> set[ObjectName]:
        named = (each for each in self._spec.services if each.name in services)
        return {descriptions.workload_of(self._spec, each) for each in named}

    def _describe(self) -> dict[ObjectName, RecordedObject]:
        facts = compilation.facts_of(self._observed, self._previous)
        if self._is_description:
            rolls_back = not self._options.unwatched or self._has_command()
            facts = facts._replace(rolls_back=rolls_back, selected=self._selected)
        if self._options.forceReplicas:
            scaled = {name: n for name, n in facts.replicas.items() if name != self._spec.name}
            facts = facts._replace(replicas=scaled)
        sources = [each for each in (self._previous, self._basis.target) if each is not None]
        described = compilation.describe_objects(self._description, sources, facts)
        if errors := [*self._volumes.errors, *described.errors]:
            raise refusals.error_of(errors)
        if self._is_description:
            self._warnings += described.warnings
        for service in self._spec.services:
            key = variables_key(self._spec, service.name)
            if key not in described.objects and key in self._bases and key in self._live:
                base = self._bases[key]
                described.objects[key] = base._replace(tree=objects.emptied(base.tree))
        return described.objects

    def _split_failure(self) -> tuple[list[ObjectChange], list[ObjectChange]]:
        """Return the changes that a first release had begun when it failed, and the others."""
        previous, last = self._previous, self._basis.history[-1:]
        if previous is None or not previous.is_first or last[0].status.phase != ReleasePhase.FAILED:
            return [], []
        count = last[0].status.failedStep + 1
        begun, rest = previous.steps[:count], previous.steps[count:]
        return [*records.lasting_changes(begun)], [*records.lasting_changes(rest)]

    def _has_command(self) -> bool:
        return any(
            each.releaseCommand for each in self._spec.services if each.name in self._selected
        )

    def _has_unfinished(self) -> bool:
        return not all(map(records.is_finished, self._basis.history[-1:]))

    def _cuts_first_short(self) -> bool:
        return self._previous is not None and self._previous.is_first and self._has_unfinished()

    def _with_leftovers(
        self, described: compilation.RecordedObjects
    ) -> compilation.RecordedObjects:
        """Keep the base of the data that a service leaves behind, for its return."""
        data = {key for key, tree in self._live.items() if compilation.holds_data(tree)}
        return {key: each for key, each in self._bases.items() if key in data} | {**described}

    def _find_fallback(self) -> tuple[bool, int, Reversal]:
        """Return whether nothing has served, and the number and the state of what has."""
        previous, history = self._previous, self._basis.history
        current = records.in_effect(history)
        if previous is None or not self._has_workloads:
            # Workloads that are older than the first release may well be serving.
            return not self._has_workloads, 0, rollbacks.Reversal(None, {})
        last = history[-1].status
        has_served = last.phase in (ReleasePhase.SUCCEEDED, ReleasePhase.WATCHING)
        if previous.is_first and not has_served:
            return True, 0, rollbacks.Reversal(None, {})
        is_preferred = has_served and last.fallback in records.undone_by(history)
        if self._has_unfinished() and not (previous.is_first or is_preferred):
            taken_back = rollbacks.reversal_of(
                previous, last.step, last.keptServices, self._observed
            )
            return False, last.fallback, taken_back
        record = ReleaseRecord(
            previous.description, previous.objects, old_addresses=previous.old_addresses
        )
        return False, current.status.number if current else 0, rollbacks.Reversal(record, {})

    def _rotated_passwords(self, reversal: Reversal) -> dict[str, bytes]:
        """Return the new passwords that a rollback keeps, because the old ones may no longer work.

        All pods have been ready with them, in the release from which this one takes over. They are
        a database's, or any that an `app set` has changed. This release's own are never kept,
        because they may be why it fails.
        """
        if reversal.record is None or self._previous is None:
            return {}
        earlier, last = reversal.record.description, self._basis.history[-1]
        if last.status.phase != ReleasePhase.WATCHING:
            return {}
        used, is_set = stored_variables.database_passwords(earlier), last.spec.HasField("overrides")
        return {
            name: value
            for name, value in self._previous.description.values.stored.items()
            if value != earlier.values.stored.get(name)
            if name in used or (is_set and stored_variables.is_secret(name, value))
        }

    def _changes(self, described: compilation.RecordedObjects) -> dict[ObjectName, ObjectChange]:
        wanted: dict[ObjectName, ObjectChange] = {}
        # Claims come last, because only those that something mounts are created.
        for key in sorted(described, key=lambda key: key[0] == CLAIM):
            live = self._live.get(key)
            if live is not None or self._creates(key, described[key], wanted):
                after = self._with_overrides(described[key], self._update(key, described[key]))
                after = _stopped(after) if self._options.restoresData else after
                if key[0] != "CronJob" and key in self._recreated and live is not None:
                    after = restarts.recreated(after, self._name)
                wanted[key] = ObjectChange(*key, live, after, live)
        if not self._options.restoresData:
            wanted |= failures.repaired(wanted)
        leaving = {key for key in self._live.keys() - wanted.keys() if self._removes(key)}
        staying = (wanted[key].after if key in wanted else self._live[key] for key in self._live)
        read = {
            source
            for key, tree in zip(self._live, staying, strict=True)
            if key not in leaving
            for source in objects.sources_of(tree)
        }
        for key in leaving - read:
            wanted[key] = ObjectChange(*key, self._live[key], None, self._live[key])
        released = self._previous.description.values.stored if self._previous else {}
        named, key = stored_variables.named_in(self._request), stored_variables.key_of(self._spec)
        if own := stored_variables.change_of(
            self._description, released, named, self._live.get(key)
        ):
            wanted[key] = own
        return wanted

    def _creates(
        self, key: ObjectName, described: RecordedObject, wanted: dict[ObjectName, ObjectChange]
    ) -> bool:
        """Only a description brings back what was deleted, and only for the services it names."""
        if key[0] == CLAIM:
            is_mounted = any(key[1] in objects.claims_of(each.after) for each in wanted.values())
            return is_mounted and (self._is_description or not self._was_created(key))
        if self._resumes:
            return True
        if self._is_description:
            return described.service in self._selected or not described.service
        is_new = key not in self._bases and key[0] != "Job" and self._has_workloads
        return is_new or compilation.holds_data(described.tree)

    def _was_created(self, key: ObjectName) -> bool:
        target = self._basis.target
        return key in self._bases or (target is not None and key in target.objects)

    def _removes(self, key: ObjectName) -> bool:
        if compilation.holds_data(tree := self._live[key]):
            return False
        options = self._options
        is_partial = options.services or options.inactiveServices or options.keepOrphans
        is_whole = self._is_description and not (is_partial or options.adopts)
        # The record of the release that has written it may be gone.
        return key in self._bases or (is_whole and DESCRIBED in objects.annotations_of(tree))

    def _update(self, key: ObjectName, described: RecordedObject) -> Tree:
        """A service that was stopped on purpose stays so, unless the request is to start it."""
        live, options = self._live.get(key), self._options
        if live is None or key[0] == "Job" or (count := stops.remembered(live)) is None:
            after, count = self._merge(key, described, live), None
        else:
            usual = count or described.tree["spec"].get("replicas", 1)
            after = self._merge(key, described, stops.started(live, usual))
        is_dormant = described.service in options.dormantServices
        if key[0] in WORKLOADS and (is_dormant or described.service in options.createdServices):
            return stops.unstarted(after, live, is_dormant=is_dormant)
        if live is None or count is None:
            return after
        is_web = self._is_site and key[1] == self._spec.name
        is_started = self._options.unwatched or (is_web and self._options.forceReplicas)
        if described.service in self._selected:
            if is_started:
                return after
            name = (
                descriptions.service_of(self._spec, described.service).process or described.service
            )
            self._warnings.append(f"{name} stays stopped: holdfast app start {name} {self._flags}")
        return stops.stopped_again(after, live, count and after["spec"].get("replicas", 1))

    def _merge(self, key: ObjectName, described: RecordedObject, live: Tree | None) -> Tree:
        base = self._bases.get(key)
        base = described if self._options.adopts else base
        if key in self._unwritten and DESCRIBED not in objects.annotations_of(live or {}):
            base = None  # What the object lacks of it was not removed by an edit.
        wanted = DescribedObject(described.tree, base and base.tree, stated=())
        if self._resumes and key[0] == "Deployment" and not objects.has_pods(live):
            wanted = wanted._replace(forced=("replicas",))  # The failed release has stopped it.
        if not self._is_description or described.service not in (*self._selected, ""):
            is_kept = live is not None and key[0] == "Job"
            return live if live and is_kept else changes.update_of(wanted, live).after
        if live is not None and failures.lost_replicas(live):
            live = failures.revived(live)
        starts = key[0] == "Deployment" and live is not None and self._sets_replicas(key, live)
        forced = ("image", "replicas") if starts else ("image",)
        after, conflicts = changes.update_of(
            wanted._replace(
                forced=AllFields() if self._options.forceConflicts else forced,
                stated=("args",) if self._is_site and key[0] != "Secret" else AllFields(),
                defaults=self._default_paths(described.service),
            ),
            live,
        )
        if self._is_site and key == ("Deployment", self._spec.name) and not objects.has_pods(after):
            self._warnings.append("the site is scaled to 0 pods: give --replicas to start it")
        reported = [each for each in conflicts if not (starts and each.path == "spec.replicas")]
        self._warnings += changes.describe_conflicts(key, reported)
        return after

    def _sets_replicas(self, key: ObjectName, live: Tree) -> bool:
        """A project's service that has finished or was stopped starts again, as in Compose."""
        if self._is_site:
            return self._options.forceReplicas and key[1] == self._spec.name
        return key in self._scaled or not objects.has_pods(live)

    def _default_paths(self, service: str) -> list[str]:
        """Return the paths in a service's objects that its description says nothing about."""
        compression = f"metadata.annotations.{COMPRESSION_ANNOTATION}"
        is_counted = service and descriptions.service_of(self._spec, service).HasField("replicas")
        return [compression] if is_counted else [compression, "spec.replicas"]

    def _with_overrides(self, described: RecordedObject, after: Tree) -> Tree:
        """Let the variables that this release sets or unsets replace the edits of them."""
        if self._is_description:
            return after
        key = after["kind"], after["metadata"]["name"]
        if key[0] == "Ingress":
            removed = {each.host for each in self._request.overrides.hosts if each.removed}
            return edited_hosts.without(after, removed - {*objects.hosts_of(described.tree)})
        for variable in self._replaced_variables:
            if key == variables_key(self._spec, variable.service):
                data = (
                    after.get("data", {})
                    | {variable.name: None}
                    | {
                        name: text
                        for name, text in described.tree.get("data", {}).items()
                        if name == variable.name
                    }
                )
                data = {name: text for name, text in data.items() if text is not None}
                after = objects.emptied(after) | ({"data": data} if data else {})
            elif key[0] in ("Deployment", "CronJob"):
                name = descriptions.container_name(self._spec, variable.service)
                name = key[1] if self._is_site else name
                if variable.name not in _inline_variables(described.tree, name):
                    after = _without_variable(after, name, variable.name)
        return after

    def _kept_jobs(
        self, wanted: dict[ObjectName, ObjectChange], *, is_idle: bool
    ) -> Iterator[ObjectChange]:
        """Yield the Jobs that still run, or that a `deploy` without changes need not repeat."""
        same, ends = [], set()
        for change in wanted.values():
            if change.kind != "Job" or change.after is None or change.after is change.before:
                continue
            sides = change.before or {}, change.after
            digests = {objects.annotations_of(tree).get(names.DIGEST_ANNOTATION) for tree in sides}
            is_stopped = stops.remembered(change.before) is not None
            is_forced = is_stopped or change.key in self._recreated
            if change.before is None or len(digests) > 1 or is_forced:
                ends.add("Changed")
                continue
            status = self._observed.status_of(change.key)
            found = (each for each in status.conditions if each.status == "True")
            end = next((each.type for each in found if each.type in _ENDS), "")
            same.append((change, end))
            ends.add(end)
        repeats = self._options.unwatched or not is_idle or not ends <= {"", "Complete"}
        return (each._replace(after=each.before) for each, end in same if not (end and repeats))

    def _replaces_pods(self, change: ObjectChange, wanted: dict[ObjectName, ObjectChange]) -> bool:
        if change.kind != "Deployment" or not objects.has_pods(change.before):
            return False
        if objects.template_of(change.before) != objects.template_of(change.after):
            return True
        sources = (wanted[key] for key in objects.sources_of(change.after) if key in wanted)
        return any(_data_of(each.before) != _data_of(each.after) for each in sources)

    def _problems(
        self,
        wanted: dict[ObjectName, ObjectChange],
        result: changes.LiveTrees,
        replaced: set[ObjectName],
        *,
        has_served: bool,
    ) -> Iterator[str]:
        everything, options = [*wanted.values()], self._options
        yield from guards.taken_names(self._spec, everything, self._observed)
        if not options.allowDetach:
            yield from guards.detached_volumes(everything, result)
        starting = [each for each in everything if each.key in replaced or not each.before]
        yield from guards.deleted_volumes(starting, self._observed)
        yield from stops.unmet_dependencies(self._starting(wanted, replaced), result, self._flags)
        renamed = renames.predecessors(self._running, self._spec)
        for name, paths in self._volumes.unsaved.items():
            former = descriptions.service_of(self._running, renamed.get(name, name))
            if (key := descriptions.workload_of(self._running, former)) in replaced:
                yield guards.unsaved_files(key[1], name, paths, self._observed.namespace)
        if self._request.HasField("undo"):
            for change in everything:
                for claim in objects.claims_of(change.after) - objects.claims_of(change.before):
                    if (CLAIM, claim) not in {*result, *self._observed.others}:
                        yield f"the volume {claim} is gone: deploy the earlier version instead"
            if not options.allowHostRemoval:
                yield from guards.dropped_hosts(self._live, result)
        if self._is_description:
            yield from self._description_problems(everything, result, has_served=has_served)

    def _description_problems(
        self, everything: Sequence[ObjectChange], result: changes.LiveTrees, *, has_served: bool
    ) -> Iterator[str]:
        options = self._options
        if has_served and not options.allowHostRemoval:
            yield from guards.dropped_hosts(self._live, result)
        # `compose up` keeps orphans unless it is told not to.
        if has_served and not (options.allowServiceRemoval or options.unwatched):
            yield from orphans.problems(self._running, self._spec, self._live)
        known = transitions.known_services(self._request)
        names_known = {descriptions.container_name(self._spec, name) for name in known}
        staying = [
            tree
            for key, tree in self._live.items()
            if key[0] == "Deployment" and key in result and key[1] not in names_known
        ]
        yield from guards.shared_with_orphans(everything, staying)
        previous = self._previous and self._previous.description
        yield from guards.blanked_values(
            self._description,
            previous,
            self._selected,
            self._live,
            result,
            is_deploy=not options.unwatched,
        )

    def _starting(
        self, wanted: dict[ObjectName, ObjectChange], replaced: set[ObjectName]
    ) -> set[ObjectName]:
        """Return the workloads that get new pods, or whose release command runs."""
        commanding = (
            s for s in self._spec.services if s.name in self._selected and s.releaseCommand
        )
        keys = {descriptions.workload_of(self._spec, each) for each in commanding}
        for key, each in wanted.items():
            is_new = (
                each.after != each.before if key[0] == "Job" else not objects.has_pods(each.before)
            )
            runs = objects.has_pods(each.after) and stops.remembered(each.after) is None
            if key[0] != "CronJob" and runs and (is_new or key in replaced):
                keys.add(key)
        return {key for key in keys if key in wanted and wanted[key].after is not None}

    def _shadowed_variables(
        self, wanted: dict[ObjectName, ObjectChange], result: changes.LiveTrees
    ) -> Iterator[str]:
        """Name the variables from `set env`, which take precedence over those in a Secret."""
        for service in self._spec.services:
            key = descriptions.workload_of(self._spec, service)
            if service.name not in self._selected or key not in wanted:
                continue
            container = descriptions.container_name(self._spec, service.name)
            stored = result.get(variables_key(self._spec, service.name), {}).get("data", {})
            subject = f"{key[0].lower()}/{key[1]}"
            for name in sorted(stored.keys() & _inline_variables(result[key], container)):
                yield (
                    f"{subject} sets {name} itself, which overrides the application's variable."
                    f" To end that: holdfast set env {subject} {name}-"
                )

    def _complete(
        self, wanted: dict[ObjectName, ObjectChange], reversal: Reversal, *, awaits_all: bool
    ) -> list[ObjectChange]:
        """Return the changes with their fallbacks, causes and marks, in the order of writing.

        They include the objects that a superseded release has changed, so that this one waits for
        all of them and can take all of them back.
        """
        by_key = dict(wanted)
        for key, tree in reversal.trees.items():
            unchanged = ObjectChange(*key, self._live.get(key), self._live.get(key), None)
            by_key[key] = by_key.get(key, unchanged)._replace(fallback=tree)
        affected = {key for key, change in by_key.items() if _differs_from_fallback(change)}
        read = {source for tree in self._live.values() for source in objects.sources_of(tree)}
        # Its fallback may keep a new password, so no difference shows that pods are being replaced.
        superseded = {self._basis.history[-1].metadata.name} if self._has_unfinished() else set()
        completed = []
        for key in sorted(by_key, key=rollbacks.write_order):
            change = by_key[key]
            sources = sorted(affected & objects.sources_of(change.after).keys())
            change = change._replace(cause=_cause_of(change, sources))
            if (after := change.after) is None:
                completed.append(change)
                continue
            is_inherited = objects.annotations_of(change.before or {}).get(RELEASE) in superseded
            is_rolled = key[0] != "Job" and (bool(sources) or awaits_all or is_inherited)
            if key[0] in (*WORKLOADS, "Ingress") and (key in affected or is_rolled):
                change = change._replace(after=objects.annotated(after, {RELEASE: self._name}))
            elif key in read and change.fallback is None:
                # Pods would keep their copy of a deleted object, so it is emptied instead.
                emptied = objects.without_bookkeeping(objects.emptied(after))
                change = change._replace(fallback=emptied)
            completed.append(change)
        return completed

    def _is_awaited(self, change: ObjectChange) -> bool:
        is_marked = objects.annotations_of(change.after or {}).get(RELEASE) == self._name
        is_suspended = change.kind == "Job" and stops.remembered(change.after) is not None
        return is_marked and change.kind != "CronJob" and not is_suspended

    def _is_watched(self, replaced: set[ObjectName]) -> bool:
        """Like Docker, `compose up` leaves a failing service as it is, unless it is told not to."""
        if self._options.adopts:  # It starts no pod, and has nothing to return to.
            return False
        asked = (each for each in self._spec.services if each.update.rollback)
        is_asked = any(descriptions.workload_of(self._spec, each) in replaced for each in asked)
        return not self._options.unwatched or self._has_command() or is_asked

    def _restarts(self, replaced: set[ObjectName]) -> tuple[list[PlannedStep], list[str]]:
        """Return the step that makes programs drop old addresses, and those that still have any."""
        if self._previous is None or not self._previous.old_addresses:
            return [], []
        workloads = {
            service.name: key
            for service in self._running.services
            if service.name in self._previous.old_addresses
            if objects.has_pods(
                self._live.get(key := descriptions.workload_of(self._running, service))
            )
        }
        leaving = {name for name, key in workloads.items() if key in replaced}
        # A pod that has the only copy of its files is worth more than an address.
        marked = workloads.keys() - self._volumes.unsaved.keys()
        holders = restarts.holders(self._previous.description, marked, leaving)
        restarting = {}
        for name, held in holders.items():
            live = self._live[workloads[name]]
            if (after := restarts.restarted(live)) != live:
                after = objects.annotated(after, {RELEASE: self._name})
                cause = f"it may hold the address of a pod of {held}"
                restarting[workloads[name]] = ObjectChange(
                    *workloads[name], live, after, None, cause
                )
        remaining = sorted(workloads.keys() - leaving - holders.keys())
        # A rollback replaces pods again, so it leaves the restart as it is.
        written = [each._replace(fallback=each.after) for each in restarting.values()]
        # A restart may depend on the very service that this release is to repair.
        statuses = (self._observed.status_of(workloads[name]) for name in leaving)
        awaited = [*restarting] if all(each.availableReplicas for each in statuses) else []
        step = PlannedStep(StepPurpose.PREPARE, "names have stable addresses", written, awaited)
        return [step] if written else [], remaining


def _stopped(tree: Tree) -> Tree:
    """Return an object that starts no pod, because the application's data is being restored."""
    if tree["kind"] == "CronJob":
        return tree | {"spec": tree["spec"] | {"suspend": True}}
    return objects.scaled(tree, 0) if tree["kind"] == "Deployment" else tree


def _without_waits(step: PlannedStep) -> PlannedStep:
    return step if step.purpose is StepPurpose.STOP else step._replace(awaited=())


def _differs_from_fallback(change: ObjectChange) -> bool:
    return any(map(changes.is_material, (change, change._replace(before=change.fallback))))


def _starts_pods(change: ObjectChange, replaced: set[ObjectName]) -> bool:
    """A change that a superseded release has made counts, because its watch has ended early."""
    if change.kind != "Deployment" or not objects.has_pods(change.after):
        return False
    is_inherited = change.before != change.fallback or not change.cause
    return change.key in replaced or is_inherited or not objects.has_pods(change.before)


def _data_of(source: Tree | None) -> object:
    return [(source or {}).get(field) for field in ("data", "binaryData")]


def _inline_variables(workload: Tree, container: str) -> set[str]:
    found = (each for each in objects.containers_of(workload) if each["name"] == container)
    return {entry["name"] for each in found for entry in each.get("env", ())}


def _without_variable(workload: Tree, container: str, name: str) -> Tree:
    if name not in _inline_variables(workload, container):
        return workload
    workload = copy.deepcopy(workload)
    (found,) = (each for each in objects.containers_of(workload) if each["name"] == container)
    if others := [entry for entry in found.pop("env") if entry["name"] != name]:
        found["env"] = others
    return workload


def _cause_of(change: ObjectChange, sources: Sequence[ObjectName]) -> str:
    """Return why an object changes, or why its pods do. `sources` are those that change."""
    before, after = change.before, change.after
    if before is None or after is None:
        return "" if before is after else "it is new" if after else "it is no longer described"
    images = [[each["image"] for each in objects.containers_of(tree)] for tree in (before, after)]
    if images[0] != images[1]:
        return "its image has changed"
    if change.kind == "Job":
        return "" if before == after else "it runs again"
    if objects.has_pods(after) and not objects.has_pods(before):
        return "it was stopped"
    if changes.is_material(change):
        return "its description has changed"
    listed = ", ".join(f"{kind.lower()}/{name}" for kind, name in sources)
    return listed and f"{listed} has changed"
