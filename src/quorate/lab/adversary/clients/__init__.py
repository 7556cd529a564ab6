"""Byzantine client strategies, one per file. Ids such as C1 are rows of the attack catalogue."""
