"""Read Compose files and a site's flags, and describe them as an application. All of it is pure.

`loader` reads a project into a tree. `description` turns that tree, or the flags of a site, into a
`Description`, which is all that the compiler and the planner see of it.
"""
