"""What a team does with a deployed application, for `holdfast app` and the dashboard.

An application is a site or a Compose project. `application` finds it, `edits` decides what a change
of its variables or hosts writes, and `operations` turns that and an undo into releases. Such a
change is an edit of the live objects, so later releases keep it as they keep any other (I20).
"""
