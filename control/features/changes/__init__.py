"""The change history: who changed which field of an object, and when.

On the write path, `backlog` keeps references to the old and new bytes of each write that is worth
recording. About once a second, `recorder` compares them (`differences`, `redaction`) and appends
the result to internal rows of the store (`rows`), so that it is replicated and backed up like any
object. A crash or a flood of writes can lose entries before that, so the audit log remains the
record. `reader` selects the changes that one caller may see.
"""
