"""The definition of ready, in progress and failed for every kind, and waiting for it.

`table.evaluate` is the definition. `waiter` serves it to `holdfast apply --wait` and to the `wait`
option of writes, and is the only module here with I/O. Reasons use the words of `holdfast why`.
"""
