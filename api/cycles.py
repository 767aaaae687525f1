"""When a long-lived process looks for cycles of references: in small portions, while they are new.

An object is freed when the last reference to it goes; Python's collector is for cycles alone, and
pays for everything it looks at (up to 1 µs an object of a large heap), nearly all of which lives
on. By its own rule it comes back to the whole heap, which takes half a second of a large one.

Here each object is looked at once or a few times while it is new, then taken as living. A clock
decides, by the new objects that are still there: the more a look took, the later the next, so that
most of what a burst made for a moment is gone without one. (The collector's own count will not do:
it takes off what was freed of the old ones, so under churn it says "little" of a heap full of new
ones.) What one call of the loop makes by the ten thousand cannot wait for the clock: there the
collector looks at each YOUNG_MAX. A cycle that is let go after its last look stays.
"""

from __future__ import annotations

import asyncio
import gc

LOOK_S = 0.1
YOUNG_MIN = 200
"""With fewer new objects than this there is no look."""
YOUNG_MAX = 20_000
"""So many new ones more than freed ones are looked at where they are made."""
LOOK_MAX = 40_000
"""A look at more could hold the loop for 50 ms. So many are new at once only when they were made
within a LOOK_S and as many old ones freed: these alone are taken as living without a look."""
OLDER_MAX = 5_000
"""So many that lived through looks are looked at again; then they are taken as living."""
PACE = 2_000
"""So many objects a LOOK_S are looked at in the long run, a hundredth of the time; more only when
there are YOUNG_MAX new ones."""
NEVER = 1 << 30


class Cycles:
    """The looks of this process, from here on: first none, while it loads, then by `run`."""

    def __init__(self) -> None:
        self._rule = gc.get_threshold()
        self._ahead = 0  # objects looked at before their time, by PACE
        gc.disable()

    def loaded(self) -> None:
        """What is there now is looked at for the last time."""
        gc.collect()
        gc.freeze()
        gc.set_threshold(YOUNG_MAX, NEVER, NEVER)
        gc.enable()

    async def run(self) -> None:
        """Look until cancelled, then `end`."""
        try:
            while True:
                await asyncio.sleep(LOOK_S)
                self.look()
        finally:
            self.end()

    def end(self) -> None:
        """The collector's own rule holds again."""
        gc.set_threshold(*self._rule)
        gc.enable()

    def look(self) -> None:
        """Look at what is new, and at the older beside it while all that is little."""
        # By `map`, so that no other thread runs while a list is there: it holds tuples that are
        # being made, and those cannot grow then (SystemError).
        young, on_the_way, older = map(len, map(gc.get_objects, range(3)))
        count = young + on_the_way + older
        self._ahead = max(0, self._ahead - PACE)
        if young + on_the_way < YOUNG_MIN or (self._ahead and young < YOUNG_MAX):
            return
        if count <= LOOK_MAX:
            gc.collect()  # of what is not taken as living
        elif young <= LOOK_MAX:
            gc.collect(0)
        self._ahead = count
        if count > OLDER_MAX:
            gc.freeze()
