"""`holdfast repair`: find what is wrong on an installed machine, and put it right without the API.

A finder examines one part of the machine, changes nothing, and yields a `Repair` for each fault.
`finders` lists them in the order of their repairs. `rounds` repeats finding and repairing until
nothing is found, so an interrupted run is continued by the next, and success is a measurement.

A repair moves damaged state away with `quarantine`, and deletes nothing. It changes a volume
only with --restore-volume-owners. Advice is printed only if `preconditions` finds that it can work.
"""
