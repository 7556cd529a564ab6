"""The wire format of calls, answers and exceptions."""
