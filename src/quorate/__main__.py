"""Runs the `quorate` command for `python -m quorate`."""

from quorate.cli.main import main

if __name__ == "__main__":
    main()
