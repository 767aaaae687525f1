"""The simulation behind `holdfast plan`, which shows what a change would do.

The change is applied to a copy of the cluster's state, on which the controllers and the scheduler
run until nothing changes any more. Only the result leaves the copy.

`engine` stores the copy and `virtual_time` runs its event loop. `agents` and `provisioners`
simulate the nodes and storage drivers. `outcome` compares the states before and after, and
`mistakes` finds what was accepted but will not work. `dry_run` combines them.
"""
