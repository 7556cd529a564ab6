"""The laboratory: clusters of real processes for running attacks and checking the outcome.

Lab replicas can be made Byzantine at run time. Only `quorate up --lab` and `quorate attack` start them; ordinary
replicas have no such switch.
"""
