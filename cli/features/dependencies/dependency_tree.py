"""Builds the graph that `holdfast deps` prints, and formats it as a tree, as DOT or as JSON.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from holdfast.api.features.dependencies import dependency_states
from holdfast.api.features.dependencies.dependency_states import DependencyLookup, DependencyState
from holdfast.api.objects import dependencies
from holdfast.api.objects.dependencies import (
    SERVICES,
    TARGETS,
    AwaitedState,
    Dependency,
    DependencyNode,
)


class GraphEdge(NamedTuple):
    """What an object needs: a dependency, or a workload that it selects."""

    target: DependencyNode
    condition: str
    """The dependency's condition, or "" for a selected workload."""
    label: str
    """The target as the annotation names it."""
    state: DependencyState


class GraphVertex(NamedTuple):
    """An object's own state and its edges."""

    state: str
    edges: list[GraphEdge]


Graph = dict[DependencyNode, GraphVertex]
"""The part of one namespace's graph that can be reached from some objects."""


def build(roots: Iterable[DependencyNode], lookup: DependencyLookup) -> Graph:
    """Return the roots and everything that they need."""
    graph: Graph = {}
    queue = [*roots]
    for node in queue:
        if node not in graph:
            graph[node] = GraphVertex(_own_state(node, lookup).text, [*_edges(node, lookup)])
            queue += [edge.target for edge in graph[node].edges]
    return graph


def _own_state(node: DependencyNode, lookup: DependencyLookup) -> DependencyState:
    if node.resource == dependencies.CRON_JOBS:
        return DependencyState(True, "starts Jobs that wait")
    condition = TARGETS.get(node.resource, (AwaitedState.READY,))[0]
    return dependency_states.evaluate(Dependency(*node, condition), lookup)


def _edges(node: DependencyNode, lookup: DependencyLookup) -> Iterator[GraphEdge]:
    message = lookup.get(*node)
    if message is None:
        return
    if node.resource == SERVICES:
        for target in map(dependencies.node_of, lookup.selected(message)):
            yield GraphEdge(target, "", str(target), _own_state(target, lookup))
        return
    status = dependencies.status_of(message)
    for item in dependencies.of(message):
        state = dependency_states.evaluate(item, lookup, status.completed if status else ())
        yield GraphEdge(item.node, item.condition, str(item), state)


def format_tree(graph: Graph) -> Iterator[str]:
    """Yield the lines of a tree, in which each object's edges are shown only once."""
    needed = {edge.target for vertex in graph.values() for edge in vertex.edges}
    expanded: set[DependencyNode] = set()
    for root in sorted(graph, key=lambda node: node in needed):  # a cycle has no proper root
        if root in expanded:
            continue
        # Each item has the node, its line, the indentation of its children and its ancestors.
        stack = [(root, f"{root} {graph[root].state}", "", frozenset[DependencyNode]())]
        while stack:
            node, line, indent, ancestors = stack.pop()
            edges = graph[node].edges
            if node in expanded and edges:
                yield f"{line} ({'cycle' if node in ancestors else 'see above'})"
                continue
            expanded.add(node)
            yield line
            for position, edge in enumerate(reversed(edges)):
                branch, below = ("├── ", "│   ") if position else ("└── ", "    ")
                text = f"{indent}{branch}{edge.label} {edge.state.text}"
                stack.append((edge.target, text, indent + below, ancestors | {node}))


def format_dot(graphs: Mapping[str, Graph]) -> Iterator[str]:
    """Yield the graphs, which are keyed by namespace, in the language of Graphviz."""
    yield "digraph dependencies {"
    for namespace, graph in graphs.items():
        for node, vertex in graph.items():
            name = f"{namespace}/{node}" if len(graphs) > 1 else str(node)
            label = json.dumps(f"{name}\n{vertex.state}", ensure_ascii=False)
            yield f'  "{namespace}/{node}" [label={label}];'
            for edge in vertex.edges:
                style = "solid" if edge.state.is_met else "dashed"
                attributes = f'label="{edge.condition or "selects"}", style={style}'
                yield f'  "{namespace}/{node}" -> "{namespace}/{edge.target}" [{attributes}];'
    yield "}"


def format_json(graphs: Mapping[str, Graph]) -> str:
    """Return the graphs, which are keyed by namespace, as a JSON list of objects."""

    def describe(edge: GraphEdge) -> dict[str, Any]:
        is_met, text = edge.state
        return {
            "object": str(edge.target),
            "condition": edge.condition,
            "met": is_met,
            "state": text,
        }

    items = [
        {
            "namespace": namespace,
            "object": str(node),
            "state": vertex.state,
            "dependsOn": [describe(edge) for edge in vertex.edges if edge.condition],
            "selects": [str(edge.target) for edge in vertex.edges if not edge.condition],
        }
        for namespace, graph in graphs.items()
        for node, vertex in graph.items()
    ]
    return json.dumps({"items": items}, indent=4)
