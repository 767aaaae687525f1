"""Placements: the controllers that spread templates over the members of a federation.

No cluster writes to another. Each one watches its peers, and runs these controllers:

- In the coordinator, `publisher` writes one PlacedObject (a "record") for each template, and
  `status` sums up the members' PlacementReports.
- In every other member, `mirror` keeps copies of the records that the member may read.
- In every member, `applier` creates the real objects from the local records, and reports on them.

Two rules keep workloads safe. A member deletes an object only when a record explicitly says so,
never because a record is missing or a cluster is silent. And it gives up replicas only after other
clusters report theirs as available.

Only `feature` performs I/O.
"""
