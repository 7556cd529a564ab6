"""Which hosts options and files may name. A wrong one would show only when the replicas start."""

import pytest
import tomli_w
from msgspec.structs import replace

from quorate.admin.rolling import check_restart
from quorate.cli import founding
from quorate.cli.init import addresses_of
from quorate.errors import ConfigurationError
from quorate.folders.folder import load_member


@pytest.mark.parametrize(
    "host",
    ["10.0.0.1", "127.1", "::1", "fe80::1%eth0", "db", "quorate-0.quorate", "a.example.", "my_db", "bücher.example"],
)
def test_names_and_addresses_are_taken(host: str) -> None:
    assert addresses_of(1, (host,), 7100) == [(host, 7100)]


@pytest.mark.parametrize(
    ("host", "advice"),
    [
        ("127.0.0.2:7100", "--port-base"),
        ("[::1]:7100", "--port-base"),
        ("a:7100,b:7100", "once for each"),
        ("a,b,c,d", "once for each"),
        ("[::1]", "brackets"),
        *((host, "for example") for host in ("https://a:1", "10.0.0.0/24", "root@a", "a..b", "10.0.0.256", "a" * 64)),
    ],
)
def test_anything_else_is_refused_with_advice(host: str, advice: str) -> None:
    with pytest.raises(ConfigurationError, match=advice):
        addresses_of(4, (host,), 7100)


@pytest.mark.parametrize("host", ["a\n  approvals 3 of 4", "fe80::1%\n  approvals 3 of 4", "-Fconfig", "a b", ""])
def test_a_host_from_a_file_forges_no_output_and_no_option(cluster_folder, tmp_path, capsys, host):
    (tmp_path / "member.toml").write_text(tomli_w.dumps({"host": host, "port": 7100, "public_key": "0" * 64}))
    with pytest.raises(ConfigurationError, match="no machine's name or address"):
        load_member(tmp_path)

    first, *others = cluster_folder.configuration.replicas
    configuration = replace(cluster_folder.configuration, replicas=(replace(first, host=host), *others))
    founding.show(configuration, as_json=False)
    assert capsys.readouterr().out.count("\n  approvals") == 1
    with pytest.raises(ConfigurationError, match="not a valid name or address"):
        check_restart(configuration, ["ssh", "{host}", "restart", "{n}"], [])
