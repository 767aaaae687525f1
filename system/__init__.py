"""What any program needs from Python and Linux: tasks, files, the network, packages and text.

Nothing here knows the API, a cluster or a program, so this package imports no other of Holdfast's.
"""
