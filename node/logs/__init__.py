"""Keep container logs after their pod is gone, and search them.

`segments` reads and writes log files, `archive` stores the files that the agent would otherwise
delete, and `retention` decides which of them to drop. `matching` finds lines in a block of a file,
and `search` merges the matches of many containers. Everything here blocks, so call it in a thread.
"""
