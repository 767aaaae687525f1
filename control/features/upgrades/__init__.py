"""Upgrades that the cluster performs itself: their packages, their steps and their health.

The command line uploads a package to every control node and creates a ClusterUpgrade. `steps`
derives the next requests to Machines from the stored objects alone, and the leader commits them
together with the upgrade's status. Each machine's executor performs them with
`cli.features.upgrades.tasks`.
"""
