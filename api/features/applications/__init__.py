"""Applications: their descriptions, how those become objects, and their releases.

The leader plans and carries out each release, with the pure modules of this package. `client`,
`operations` and `removal` are what `holdfast` and the dashboard use to request one.
"""
