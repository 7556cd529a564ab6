"""The checks of annotations and records in state format 6, which ran a stored record's own code again after a change.

They patch the classes that they check. In a later format those patches do nothing, and a replica imports the user's
modules anew (`objects.code.versions`).
"""
