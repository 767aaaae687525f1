"""`holdfast compose`: build a Compose project's images, and run its objects.

`api.features.compose` reads and converts the project. Flags belong in the module `compose`.
"""
