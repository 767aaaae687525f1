"""Decide what a release changes, in which steps, and what takes it back.

`transitions` finds the description to which a request leads, `compilation` its objects, and
`planner` the changes of the live ones. Nothing here writes: the controller carries a plan out.
"""
