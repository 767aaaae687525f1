"""APIServices: who serves a group's version, the control nodes (local) or a Service (aggregated).

`rules` says what one may be, `states` what its status means. Pure package.
"""
