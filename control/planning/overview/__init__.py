"""Live summaries of the cluster, for the dashboard, `holdfast check` and `why` without arguments.

`tracker` follows the cache while anyone watches, and remembers the few pods and Events that may
indicate a problem. `scope` is one caller's view for one summary. `problems`, `applications`, `tree`
and `nodes` each build one reply, in time slices, from the results of the rules in `diagnosis`.
"""
