"""Where the manual is, for messages that point to one of its pages."""

from pathlib import Path
from typing import Final

_INSTALLED: Final = Path(__file__).parents[1] / "docs"
MANUAL: Final = str(_INSTALLED) if _INSTALLED.is_dir() else "docs"
"""Path of the manual: the `docs` folder of the installed package, or else that of the repository."""
