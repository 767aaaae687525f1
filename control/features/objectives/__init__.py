"""The ServiceLevelObjective controller, which measures objectives and scales their workloads.

`controllers` receives finished requests and writes the results. `inventory` finds the workloads
that an objective selects, and `spending` what their pods cost. `ledger` counts requests over the
objective's window, and `status` and `exposition` present the counts. `traffic` holds one workload's
last minutes, from which `policy` recommends a replica count, and `scaling` keeps that within the
objective's bounds.

Pure package: no I/O, clock or randomness.
"""
