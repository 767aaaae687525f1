"""The model of an application, and the generator of its objects. All of it is pure.

`loader` reads a Compose project, and `conversion` turns a project into Kubernetes objects. It is
the one generator behind `deploy`, `compose up` and the dashboard's form.
"""
