"""A strict in-memory iptables for tests, with the real one's input and output formats.

It rejects what the kernel rejects and what the proxy must never send: a jump to a missing chain,
deleting a chain that is in use or not empty, NAT actions in the wrong place, jump loops and
overlong names. As with the real command, a rejected table is unchanged, while earlier tables in the
same input stay committed.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.netproxy.filters import FilterError
from holdfast.netproxy.iptables.rules import BUILT_IN, CHAIN_NAME_MAX, NAT, TABLES, RuleAction
from holdfast.netproxy.iptables.text import RuleSyntaxError, parse

Chains = dict[str, list[str]]

_HOOKS_OF = {
    RuleAction.DNAT: {"PREROUTING", "OUTPUT"},
    RuleAction.MASQUERADE: {"POSTROUTING"},
}


class FakeIptables:
    """A fake `IptablesTool`. `transactions` lists every accepted input, oldest first."""

    def __init__(self) -> None:
        self.tables: dict[str, Chains] = {
            table: {chain: [] for chain in BUILT_IN[table]} for table in TABLES
        }
        self.transactions: list[str] = []

    async def save(self, table: str) -> str:
        """Return a table as iptables-save does: built-in chains first, then the others by name."""
        return self.print(table)

    async def restore(self, transaction: str) -> None:
        """Apply a transaction. Raises FilterError, naming the failing line or dangling jump."""
        table, changed = "", None
        for number, line in enumerate(transaction.splitlines(), 1):
            try:
                if line.startswith("*"):
                    table = line[1:]
                    changed = {name: list(rules) for name, rules in self.tables[table].items()}
                elif line == "COMMIT":
                    assert changed is not None
                    _check(table, changed)
                    self.tables[table], changed = changed, None
                else:
                    _step(table, changed, line)
            except (RuleSyntaxError, KeyError, ValueError, IndexError) as error:
                raise FilterError(f"line {number} failed: {line}: {error}") from None
        if changed is not None:
            raise FilterError("COMMIT expected at the end")
        self.transactions.append(transaction)

    def print(self, table: str) -> str:
        """Return a table as text."""
        chains = self.tables[table]
        names = [*BUILT_IN[table], *sorted(set(chains) - set(BUILT_IN[table]))]
        lines = [f"*{table}"]
        lines += [f":{name} {'ACCEPT' if name in BUILT_IN[table] else '-'} [0:0]" for name in names]
        lines += [f"-A {name} {rule}" for name in names for rule in chains[name]]
        return "\n".join([*lines, "COMMIT"]) + "\n"


def _step(table: str, chains: Chains | None, line: str) -> None:
    """Apply one line of iptables-restore input to the uncommitted `chains`."""
    if chains is None:
        raise ValueError("outside of a table")
    if line.startswith(":"):
        name, policy, _counters = line[1:].split(" ")
        if policy != "-" or name in BUILT_IN[table]:
            raise ValueError("the policy of a built-in chain must not be set")
        if len(name) > CHAIN_NAME_MAX:
            raise ValueError(f"chain name longer than {CHAIN_NAME_MAX} characters")
        chains[name] = []
        return
    command, _, rest = line.partition(" ")
    name, _, rule = rest.partition(" ")
    if name not in chains:
        raise ValueError(f"no chain {name}")
    match command:
        case "-X":
            _delete(chains, name)
        case "-A":
            parse(rule)
            chains[name].append(rule)
        case "-I":
            parse(rule)
            chains[name].insert(0, rule)
        case "-D":
            chains[name].remove(rule)
        case _:
            raise ValueError(f"unknown command {command}")


def _delete(chains: Chains, name: str) -> None:
    users = [
        chain
        for chain, rules in chains.items()
        if any(rule.endswith(f"-j {name}") for rule in rules)
    ]
    if users:
        raise ValueError(f"chain {name} is used by {', '.join(users)}")
    if chains[name]:
        raise ValueError(f"chain {name} is not empty")
    del chains[name]


def _check(table: str, chains: Chains) -> None:
    """Run the checks that the kernel makes when a table is committed."""
    for name, rules in chains.items():
        for rule in map(parse, rules):
            if rule.verb is RuleAction.JUMP and rule.to not in chains:
                raise ValueError(f"{name} jumps to {rule.to}, which does not exist")
            if rule.verb in _HOOKS_OF and table != NAT:
                raise ValueError(f"{name}: {rule.verb} outside of the nat table")
    for hook in BUILT_IN[table]:
        _walk(chains, hook, hook, ())


def _walk(chains: Chains, hook: str, name: str, above: tuple[str, ...]) -> None:
    """Follow the jumps from chain `name`, and reject loops and NAT actions in the wrong hook.

    `above` lists the chains on the way from `hook` to `name`.
    """
    if name in above:
        raise ValueError(f"a loop of jumps: {' → '.join((*above, name))}")
    for rule in map(parse, chains[name]):
        if rule.verb in _HOOKS_OF and hook not in _HOOKS_OF[rule.verb]:
            raise ValueError(f"{name}: {rule.verb} is reached from {hook}")
        if rule.verb is RuleAction.JUMP:
            _walk(chains, hook, rule.to, (*above, name))
