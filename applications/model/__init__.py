"""The description of an application, the records of its releases, and what follows from them.

Every other layer builds on these. Nothing here reads files, compiles or plans.
"""
