"""Scripted lessons (plays) for `quorate play`, in each of which a small cluster shows one idea of PBFT.

- `plays`: the bundled scripts, with their expected output.
- `script`: parses and runs scripts.
- `commands`: the script commands.
- `stage`: the simulation that a script drives.
- `seen`: recorded events, as text and as data.
- `picture`: recorded events as a sequence diagram.
"""
