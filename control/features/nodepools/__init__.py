"""Node pools: the leader creates machines for waiting pods, and deletes idle and dead ones.

These rules keep machines from being leaked, doubled or wrongly deleted:

- A NodeClaim is stored before its machine is ordered, in one commit with the pool's serial number.
  It counts against the pool's limits until the provider confirms that the machine does not exist.
- The provider is asked at most once to create a name, after a write that only the leader can make.
- No name is used twice, and the phase Deleting is final, so a late call deletes nothing else.
- A name shows which pool of which cluster has issued it. Any other machine is left alone.

The package is loaded once a pool exists. In each round of `autoscaler`, `lifecycle` advances the
NodeClaims, and `scale_up` and `scale_down` decide on a copy of the scheduler's table that includes
the expected machines (`forecast`). `holdfast plan` runs the same `scale_up`. `provisioner` has one
task for each claim.

Because no creation is repeated, a user's program need not be idempotent, but a new leader may wait
minutes for a machine. A pool names a program, not a command line, because the right to write an
object must not run code on a control node. It states its price and resources, so that `plan` calls
no provider.
"""
