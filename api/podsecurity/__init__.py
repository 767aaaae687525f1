"""The Pod Security Standards: the levels privileged, baseline and restricted.

`levels` parses a namespace's labels, and `checks` selects the checks for a level and version.
`baseline` and `restricted` implement the checks.

Pure package: no I/O, clock or randomness.
"""
