"""Expressions for the fields of the variable txn.route, which result.lua describes.

Pure module: no I/O, clock or randomness.
"""

TRACE, SLOT, TARGET, HOST, TIMEOUT, COLLECTED_MAX, BODY_MAX, ORIGIN = (
    f"var(txn.route),field({number},|)" for number in range(1, 9)
)
HSTS = "var(txn.route),field(-2,|)"
"""Counted from the end, because each response reads it and each skipped byte costs time."""

LATE_MARK = "~"
"""Begins the log lines of a replaced worker, for replaced_log.py."""
LOG = "    log ring@requests len 1024 format raw local0 info\n"
LINE_START = f"%{{-M}}[stopping,iif({LATE_MARK},)]%[{TARGET}]"
TCP_ROUTING = f"""\
{LOG}\
    log-format "{LINE_START}/%s 0 %Tt %B %ci - %[{HOST}] - -"
    tcp-request content reject unless {{ var(txn.route) -m found }}
    tcp-request content set-log-level silent unless {{ {TARGET} -m len 1: }}
    tcp-request content track-sc0 {TARGET} table in_flight
    use_backend %[{SLOT}]
"""
"""The end of a frontend that forwards connections as they are."""
