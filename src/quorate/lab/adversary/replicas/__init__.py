"""Byzantine replica strategies, one per file. Ids such as P2 or B8 are rows of the attack catalogue.

`lab.attack.catalogue` parses the first line of each module's docstring, and shows it to users.
"""
