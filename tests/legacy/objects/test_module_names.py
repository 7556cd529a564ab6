"""A stored version of the classes still loads if it imports a module under its name before 0.6. New code does not."""

import subprocess
import sys

import pytest

SCRIPT = """
import pathlib, pytest, quorate
from quorate.objects.code.versions import stage
from quorate.services.loading import load_service

source = "import quorate\\n%s\\n@quorate.replicated\\nclass Shop:\\n    n: int = 0\\n"
(path := pathlib.Path("shop.py")).write_text(source % {line!r})
with pytest.raises(quorate.ConfigurationError, match="No module named"):
    load_service("shop")
old = stage(path)
path.write_text(source % "")
load_service("shop").try_version(old)
"""


@pytest.mark.parametrize("line", ["from quorate.services.redis import RedisService", "import quorate.rdb; quorate.rdb"])
def test_only_a_stored_version_may_import_a_former_name(tmp_path, line):
    subprocess.run([sys.executable, "-c", SCRIPT.format(line=line)], cwd=tmp_path, check=True, timeout=300)
