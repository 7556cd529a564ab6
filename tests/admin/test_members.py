"""What the administration library does before it asks a cluster."""

import asyncio

import pytest

from quorate.admin.members import change_members
from quorate.admin.watching import Options
from quorate.errors import ConfigurationError


@pytest.mark.parametrize("leaving", ["12", [2]])
def test_leavers_are_a_list_of_strings(tmp_path, leaving):
    with pytest.raises(ConfigurationError, match="a list of strings"):
        asyncio.run(change_members(Options(tmp_path), leaving=leaving))
