"""Generated histories of releases, which run the real planner and controllers against a model.

`projects` draws a project and its edits, `client` sends the requests, `machine` stands for the
node, the registry and the programs, `expectations` is the model of what must run, and `histories`
draws the commands and checks. None of them asks the planner what it expects. `mutants` plants
faults, to show that the checks find them.

    python -m tests.applications.histories --seeds 0..9999
    python -m tests.applications.histories --seeds 17 --trace
    python -m tests.applications.histories.mutants
"""
