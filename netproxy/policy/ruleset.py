"""Track what a pair of nftables tables holds, and turn changes of the state into transactions.

A change has two phases. Staging creates and fills new sets and chains, in as many transactions as
their size needs; no packet can reach them yet. The commit is a single transaction that does
everything else. Each packet therefore meets either the old rules or the new ones.

A new `PolicyRuleset` stages whole tables in this way. Their base chains are added by the commit,
which also flushes the rules of the previous tables. Those have the other name in `TABLES`, and the
caller deletes them afterwards.

The kernel does not switch rules and set elements at the same instant. A commit that also filled the
new sets, or deleted the previous tables, would therefore reject some allowed connections.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, KeysView, Sequence
from dataclasses import dataclass
from operator import attrgetter

from holdfast.netproxy.policy import rules
from holdfast.netproxy.policy.rules import PolicyChain, PolicyElement, PolicySet, RuleObject
from holdfast.netproxy.policy.state import PolicyChanges, PolicyState

TABLES = ("holdfast-policy-a", "holdfast-policy-b")
"""The two table names. Each complete rewrite switches from one to the other."""
TABLE_FAMILIES = (rules.INET, rules.BRIDGE)
PORTION_CHARACTERS = 128 << 10
"""The size of a staging transaction at which the next one begins, to limit libnftables' memory."""
LINE_ELEMENTS_MAX = 1000

_Owner = tuple[str, str]
"""Whatever needs objects in the tables: ("site", ""), ("policy", name) or ("pod", UID)."""


@dataclass(frozen=True, slots=True)
class _Objects:
    """Objects by type, in a fixed order."""

    chains: dict[str, PolicyChain]
    sets: KeysView[PolicySet]
    elements: dict[PolicySet, list[PolicyElement]]

    @property
    def rule_count(self) -> int:
        return sum(len(chain.rules) for chain in self.chains.values())

    @property
    def domains(self) -> set[str]:
        return {container.domain for container in self.sets if container.domain}


class PolicyRuleset:
    """The contents of the tables named `table`, assuming that every transaction succeeded.

    After a failure, discard it and start a new one under the name that is not in use.
    """

    def __init__(self, table: str) -> None:
        self.table = table
        self.domains: set[str] = set()
        """The DNS names and wildcards that have sets."""
        self.rule_count = 0
        self._objects: dict[_Owner, frozenset[RuleObject]] = {}
        self._references: Counter[RuleObject] = Counter()
        self._sizes: Counter[PolicySet] = Counter()

    def filled_sets(self) -> list[tuple[str, str]]:
        """Return the table and the name of each set that has elements which do not expire."""
        filled = (container for container in +self._sizes if not container.domain)
        return [(f"{item.table_family} {self.table}", item.name) for item in filled]

    def sync(
        self, state: PolicyState, domain_elements: Callable[[PolicySet], Sequence[str]]
    ) -> list[str]:
        """Take the state's changes, and return the transactions that apply them, in order.

        `domain_elements` returns the elements that a new domain set starts with.
        """
        changes, is_new = state.take_changes(), not self._objects
        if is_new:
            changes = PolicyChanges(True, set(state.policies), set(state.pods))
        added, removed = map(_group_by_type, self._replace(_render(state, changes)))
        self.rule_count += added.rule_count - removed.rule_count
        self.domains -= removed.domains
        self.domains |= added.domains

        contents = _initial_contents(added, state, domain_elements)
        staging = list(self._staging(added, removed, contents))
        commit = [
            *self._member_commands(state, changes, added),
            *self._commit(added, removed),
        ]
        self._count_elements(added, removed, contents)
        if is_new:
            creation = [f"add table {family} {self.table}" for family in TABLE_FAMILIES]
            staging = [*delete_commands(self.table), *creation, *staging]
            commit += _table_commands("flush", other_table(self.table))
        transactions = [*_split_transactions(staging), commit]
        return ["\n".join(commands) for commands in transactions if commands]

    def _count_elements(
        self, added: _Objects, removed: _Objects, contents: dict[PolicySet, Sequence[str]]
    ) -> None:
        self._sizes.update({key: len(elements) for key, elements in added.elements.items()})
        self._sizes.subtract({key: len(elements) for key, elements in removed.elements.items()})
        for container in added.sets:
            self._sizes[container] = len(contents[container])
        for container in removed.sets:
            del self._sizes[container]

    def _replace(
        self, rendered: Iterable[tuple[_Owner, frozenset[RuleObject]]]
    ) -> tuple[list[RuleObject], list[RuleObject]]:
        """Replace the objects of some owners, and return those that appear and disappear."""
        deltas: Counter[RuleObject] = Counter()
        for owner, objects in rendered:
            before = self._objects.pop(owner, frozenset())
            deltas.update(objects - before)
            deltas.subtract(before - objects)
            if objects:
                self._objects[owner] = objects
        added, removed = [], []
        for item, delta in deltas.items():
            references = self._references.pop(item, 0)
            if references + delta:
                self._references[item] = references + delta
                if not references:
                    added.append(item)
            elif references:
                removed.append(item)
        return added, removed

    def _staging(
        self, added: _Objects, removed: _Objects, contents: dict[PolicySet, Sequence[str]]
    ) -> Iterator[str]:
        for container in added.sets:
            yield f"add {container.keyword} {self._path(container)} {{ {container.declaration}; }}"
        chains = [
            chain
            for name, chain in added.chains.items()
            if name not in removed.chains and not chain.hook
        ]
        yield from (f"add chain {self._path(chain)}" for chain in chains)
        for container in added.sets:
            yield from element_commands("add", self.table, container, contents[container])
        for chain in chains:
            yield from self._rule_commands(chain)

    def _member_commands(
        self, state: PolicyState, changes: PolicyChanges, added: _Objects
    ) -> Iterator[str]:
        """Yield the element changes of the address group sets that are neither new nor deleted."""
        for group, changed in sorted(changes.members.items()):
            members = state.groups.get(group, set())
            for verb, subset in (("delete", changed - members), ("add", changed & members)):
                for container, keys in rules.member_keys(group, subset).items():
                    if container in self._references and container not in added.sets:
                        self._sizes[container] += len(keys) if verb == "add" else -len(keys)
                        yield from element_commands(verb, self.table, container, keys)

    def _commit(self, added: _Objects, removed: _Objects) -> Iterator[str]:
        for container, elements in removed.elements.items():
            if container not in removed.sets:
                keys = [element.key for element in elements]
                yield from element_commands("delete", self.table, container, keys)
        for container, elements in added.elements.items():
            if container not in added.sets:
                yield from element_commands("add", self.table, container, _element_texts(elements))
        yield from (f"flush chain {self._path(chain)}" for chain in removed.chains.values())
        for name, chain in added.chains.items():
            if name in removed.chains:
                yield from self._rule_commands(chain)
            elif chain.hook:
                yield f"add chain {self._path(chain)} {{ type filter hook {chain.hook}; }}"
                yield from self._rule_commands(chain)
        for name, chain in removed.chains.items():
            if name not in added.chains:
                yield f"delete chain {self._path(chain)}"
        yield from (f"delete set {self._path(container)}" for container in removed.sets)

    def _rule_commands(self, chain: PolicyChain) -> list[str]:
        return [f"add rule {self._path(chain)} {rule}" for rule in chain.rules]

    def _path(self, item: PolicyChain | PolicySet) -> str:
        return f"{item.table_family} {self.table} {item.name}"


def other_table(table: str) -> str:
    """Return the name for the next tables, given that of the tables in force ("" for none)."""
    return TABLES[1] if table == TABLES[0] else TABLES[0]


def delete_commands(table: str) -> list[str]:
    """Return the commands that delete the tables of a name, whether or not they exist."""
    return _table_commands("delete", table)


def _table_commands(verb: str, table: str) -> list[str]:
    return [f"{each} table {family} {table}" for family in TABLE_FAMILIES for each in ("add", verb)]


def element_commands(
    verb: str, table: str, container: PolicySet, texts: Sequence[str]
) -> list[str]:
    """Return the commands that add or delete the elements `texts` in the set `container`.

    `verb` is "add" or "delete".
    """
    prefix = f"{verb} element {container.table_family} {table} {container.name}"
    return [
        f"{prefix} {{ {', '.join(texts[start : start + LINE_ELEMENTS_MAX])} }}"
        for start in range(0, len(texts), LINE_ELEMENTS_MAX)
    ]


def _render(
    state: PolicyState, changes: PolicyChanges
) -> Iterator[tuple[_Owner, frozenset[RuleObject]]]:
    """Yield each changed owner with its objects. One that was removed has none."""
    if changes.site:
        yield ("site", ""), frozenset(rules.site_objects(state.site))
    for name in changes.policies:
        policy = state.policies.get(name)
        yield (
            ("policy", name),
            frozenset(rules.policy_objects(policy, state.site) if policy else ()),
        )
    for uid in changes.pods:
        pod, veth = state.pods.get(uid), state.veths.get(uid, "")
        yield ("pod", uid), frozenset(rules.pod_objects(pod, state.policies, veth) if pod else ())


def _group_by_type(items: list[RuleObject]) -> _Objects:
    chains = [item for item in items if isinstance(item, PolicyChain)]
    sets = [item for item in items if isinstance(item, PolicySet)]
    elements = [item for item in items if isinstance(item, PolicyElement)]
    by_container = defaultdict(list)
    for element in sorted(elements, key=lambda element: (element.container.name, element.key)):
        by_container[element.container].append(element)
    return _Objects(
        {chain.name: chain for chain in sorted(chains, key=attrgetter("name"))},
        dict.fromkeys(sorted(sets, key=attrgetter("name"))).keys(),
        dict(by_container),
    )


def _initial_contents(
    added: _Objects, state: PolicyState, domain_elements: Callable[[PolicySet], Sequence[str]]
) -> dict[PolicySet, Sequence[str]]:
    """Return the elements of each new set."""
    contents: dict[PolicySet, Sequence[str]] = {
        container: domain_elements(container)
        if container.domain
        else _element_texts(added.elements.get(container, ()))
        for container in added.sets
    }
    for group in {container.group for container in added.sets}:
        contents.update(rules.member_keys(group, state.groups.get(group, ())))
    return contents


def _element_texts(elements: Iterable[PolicyElement]) -> list[str]:
    return [
        f"{element.key} : {element.value}" if element.value else element.key for element in elements
    ]


def _split_transactions(commands: Iterable[str]) -> list[list[str]]:
    transactions: list[list[str]] = [[]]
    characters = 0
    for command in commands:
        if characters >= PORTION_CHARACTERS:
            transactions.append([])
            characters = 0
        transactions[-1].append(command)
        characters += len(command)
    return transactions
