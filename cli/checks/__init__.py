"""Health and preflight checks of a machine and its cluster, for `holdfast check`.

Collectors read facts from the machine and the cluster, each within a time limit. Evaluators are
pure functions from one type of fact to results with suggested fixes. `table` lists the checks, and
`report` formats their results.

To add a check, write an evaluator and add it to the table. If it needs a new fact, also add a class
to `facts` and a collector for it. The problems of objects need no check: `objects` reads them from
the control node's health rules.
"""
