"""Keeps the Python programs that were written for earlier releases working.

`import_hook` notices the use of an old name, and `renamed` resolves it with `renamed.toml`. The
`removed*` modules hold the code that only such programs still call. You need none of this to
understand Holdfast, and must not use it in new code.
"""
