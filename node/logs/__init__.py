"""Keep container logs after their pod is gone.

`segments` reads and writes log files, `archive` stores the files that the agent would otherwise
delete, as long as `api.log_files.log_retention` allows. `matching` finds lines in a block of a
file. Everything here blocks, so call it in a thread.
"""
