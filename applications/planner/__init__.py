"""Decide what a release changes, in which steps, and what takes it back.

`transitions` finds the description to which a request leads, and `planner` the plan that releases
it. Nothing here writes: the controller carries a plan out.
"""
