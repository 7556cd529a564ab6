"""What `quorate upgrade` says about a new version."""

from unittest.mock import patch

import pytest

from quorate.objects.engine.json_calls import encode_call
from quorate.objects.schema import class_attributes
from quorate.objects.values import codec
from quorate.objects.values.scopes import Scope
from quorate.objects.wire.calls import decode_answer
from support.objects.migrations import HEAD, with_libraries

BEFORE = "euros: int = 0\nkept: int = 0\ntags: list[str] = []\nlog: quorate.Log[int] = quorate.Log()\n"
AFTER = """cents: int = 0\nkept: int = 0\ntags: set[str] = set()\nlog: quorate.Log[str] = quorate.Log()
@quorate.migration("cents")
def upgrade(self, old): self.cents = 100 * old["euros"]
@staticmethod
@quorate.migration("text")
def upgrade_log(old): return str(old)
"""


def test_fields_and_migrations_are_listed(bank_of):
    bank = bank_of(BEFORE)
    assert bank.plan(AFTER).changes == [
        "Account.euros: field removed",
        "Account.cents: field added (int)",
        "Account.tags: field changed (set[str])",
        "Account.log: field changed (Log[str])",
        'Account.upgrade_log: migration "text" will run when each entry is next used',
        'Account.upgrade: migration "cents" will run when each object is next used',
    ]
    bank.switch(AFTER)
    assert bank.plan(AFTER + "# a comment") == ([], [], [], [], False, [])
    assert '"cents" is withdrawn' in bank.plan(BEFORE).changes[-1]


@pytest.mark.parametrize("state_format", [6, 7])
@pytest.mark.parametrize(
    ("name", "stored", "method"),
    [
        ("n", "n", "self.n += 1"),
        ("N", "N", "self.N += 1"),
        ("__n", "_Account__n", "self.__n += 1"),
        ("n", "n", "setattr(self, 'n', 1)"),
        ("n", "n", "pass  # an earlier version may have assigned it"),
    ],
)
def test_an_attribute_without_an_annotation_is_not_dropped_unasked(bank_of, name, stored, method, state_format):
    source = f"LIMIT = 5\n{name} = 0\ndef add(self): {method}\n"
    bank = bank_of(source)
    bank.state_format = state_format
    bank["a"].add()

    plan = bank.plan("m = 0\n")
    assert plan.may_lose_values
    assert plan.warnings == [f"Account loses `{stored}`, with the stored values"]
    migrated = f"m = 0\ndef upgrade(self, old): self.m = old.get('{stored}', 0)"
    for harmless in source.replace("LIMIT = 5", ""), f"{name}: int = 0", migrated:
        assert not bank.plan(harmless).may_lose_values


@pytest.mark.parametrize(
    ("old", "new", "asks"),
    [
        ("list[int] = []", "set[int] = set()", True),
        ("dict[str, tuple[int, ...]] = {}", "dict[str, frozenset[int]] = {}", True),
        ("list[int] | None = None", "None | set[int] = None", True),
        ("object = None", "set[int] = set()", True),
        ("set[int] = set()", "list[int] = []", False),
        ("set[int] = set()", "frozenset[int] = frozenset()", False),
        ("list[int] = []", "list[int] | set[int] = []", False),
    ],
)
def test_a_list_does_not_become_a_set_unasked(bank_of, old, new, asks):
    read = "\ndef read(self) -> int: return 1"
    bank = bank_of(f"tags: {old}{read}")
    bank["a"].read()
    assert bank.plan(f"tags: {new}{read}").may_lose_values == asks


def test_a_list_in_a_record_does_not_become_a_set_unasked(bank_of):
    record = "@dataclass\nclass Post: tags: {}[str]\nposts: list[Post] = []\ndef touch(self): pass"
    bank = bank_of(record.format("list"))
    bank["a"].touch()
    for new in (record.format("set"), record.format("set").replace("Post", "Entry")):
        assert "loses its order and duplicates" in bank.plan(new).warnings[-1]


def test_a_list_without_an_annotation_does_not_become_a_set_unasked(bank_of):
    bank = bank_of("tags = ()\ndef add(self): self.tags = [1, 1]")
    bank["a"].add()
    assert [bank.plan(f"tags: {cls}[int] = {cls}()").may_lose_values for cls in ("list", "set")] == [False, True]


@pytest.mark.parametrize(
    "record", ["@dataclass\nclass Post:\n    old = 0", "class Post(pydantic.BaseModel):\n    _old: int = 0"]
)
def test_a_stored_attribute_of_a_record_is_not_dropped_unasked(bank_of, record):
    name, head = "_old" if "_old" in record else "old", f"import pydantic{HEAD}"
    source = f"{record}\nposts: list[Post] = []\ndef add(self): self.posts = [p := self.Post()]; p.{name} += 1"
    bank = bank_of(source, head)
    bank["a"].add()
    assert f"Post in Account.posts loses `{name}`" in bank.plan(source.replace("old", "new"), head).warnings[0]
    assert not bank.plan(source + "  # edited", head).may_lose_values


def test_only_the_migration_s_own_code_counts_as_reading_a_field(bank_of):
    bank = bank_of("balance: int = 0\ndef add(self): self.balance += 1")
    bank["a"].add()
    new = "funds: int = 0\nnote: str = ''\ndef state(self): return {'balance': self.funds}\ndef upgrade(self, old): "
    assert bank.plan(new + "self.note = 'x'").may_lose_values
    assert not bank.plan(
        new + "self.funds = self._get(old)\ndef _get(self, old): return old['balance']"
    ).may_lose_values


@pytest.mark.parametrize("field", ["x = None", "x: list = []", "x: quorate.Map = quorate.Map()"])
def test_a_record_in_a_field_that_does_not_name_it_is_compared_too(bank_of, field):
    bank = bank_of(source := f"{field}\ndef touch(self): self.x = self.x")
    bank["a"].touch()
    assert "Entry in Account.x loses `text`" in bank.plan(source, HEAD.replace("text: str", "words: str")).warnings[0]
    assert not bank.plan(source + "  # edited").may_lose_values


def test_an_attribute_of_post_init_is_not_dropped_unasked(bank_of):
    head = HEAD.replace("text: str", "text: str\n    def __post_init__(self): self.size = len(self.text)")
    bank = bank_of(source := "entries: list[Entry] = []\ndef add(self): self.entries.append(Entry('x'))", head)
    bank["a"].add()
    assert "loses `size`" in bank.plan(source, head.replace("self.size", "self.length")).warnings[0]


def test_classes_and_objections_are_listed(bank_of):
    bank = bank_of(BEFORE)
    assert bank.plan("", HEAD.replace("Account", "Purse")).changes == ["Account: class removed", "Purse: class added"]
    assert "no Map or Log any more" in bank.plan("log: list[int] = []").objections[0]


RECORDS = {
    "dataclass": "@dataclass\nclass Cert:",
    "pydantic": "class Cert(pydantic.BaseModel):",
    "slots": "@dataclass(slots=True)\nclass Cert:",
    "tuple": "class Cert(NamedTuple):",
    "dict": "class Cert(TypedDict):",
}
CERTS = """certs: quorate.Map[str, list[Box | None]] = quorate.Map()
@quorate.reads
def get(self) -> Cert: return self.certs["a"][0].cert
"""
MIGRATION = "@staticmethod\ndef upgrade_certs(old): return old"
OLD = "name: str; revoked: bool = False"


def head(fields, kind="dataclass"):
    records = f"from typing import *\n{RECORDS[kind]}\n    {fields}\n@dataclass\nclass Box:\n    cert: Cert\n"
    return with_libraries(HEAD.replace("@quorate.replicated", records + "@quorate.replicated"))


def with_one_cert(bank_of, kind):
    bank = bank_of(CERTS, head(OLD, kind))
    bank["a"].do("self.certs['a'] = [Box(Cert(name='a', revoked=True))]")
    return bank


@pytest.mark.parametrize("kind", ["dataclass", "pydantic"])
def test_the_plan_names_the_fields_of_records_and_warns_of_a_renaming(bank_of, kind):
    bank, renamed = with_one_cert(bank_of, kind), head("name: bytes; is_revoked: bool = False", kind)
    plan = bank.plan(CERTS, renamed)
    assert plan.changes == [
        "Account.certs: field changed (Map[str, list[Box | None]])",
        "  Cert.revoked: field removed",
        "  Cert.is_revoked: field added (bool)",
        "  Cert.name: field changed (bytes)",
    ]
    assert plan.may_lose_values
    assert "Cert in Account.certs loses `revoked` and gains `is_revoked`" in plan.warnings[0]
    assert "`upgrade_certs`" in plan.warnings[0]
    assert bank.plan(CERTS + MIGRATION, renamed).may_lose_values
    assert not bank.plan(CERTS + MIGRATION + " and old[0]['cert']['revoked']", renamed).may_lose_values
    assert bank.plan(CERTS + "def upgrade(self, old): self.do('')", renamed).may_lose_values


def test_a_renamed_field_of_the_class_gets_the_same_warning(bank_of):
    bank = bank_of(BEFORE)
    assert "Account loses `euros` and gains `cents`" in bank.plan(BEFORE.replace("euros", "cents")).warnings[0]
    assert not [one for one in bank.plan(AFTER).warnings if "`euros`" in one]


def test_a_removed_field_is_a_loss_unless_a_migration_reads_it(bank_of):
    bank, without = bank_of(BEFORE), BEFORE.replace("euros: int = 0", "")
    assert bank.plan(without).warnings == ["Account loses `euros`, with the stored values"]
    assert bank.plan(without + "def upgrade(self, old): self.kept = 1").may_lose_values
    assert not bank.plan(without + "def upgrade(self, old): self.kept = old['euros']").may_lose_values
    assert not bank.plan(BEFORE + "more: int = 0").may_lose_values


def test_a_misspelled_migration_is_a_loss(bank_of):
    assert bank_of(BEFORE).plan(BEFORE + "def upgarde(self, old): self.euros *= 100").may_lose_values


def test_a_migration_that_would_run_again_under_another_name_is_a_loss(bank_of):
    def named(name, factor=100):
        return f"{BEFORE}@quorate.migration('{name}')\ndef upgrade(self, old): self.euros = {factor} * old['euros']"

    bank = bank_of(BEFORE)
    bank["a"].do("")
    bank.switch(named("cents"))
    assert not bank.plan(named("cents") + "  # a comment").may_lose_values
    assert 'already run as "cents"' in bank.plan(named("to cents")).warnings[0]
    assert bank.plan(named("cents and more") + "; self.euros += 1").may_lose_values
    assert not bank.plan(named("mills", 10)).may_lose_values
    bank.switch(named("mills", 10))
    assert bank.plan(named("to cents")).may_lose_values


def test_the_plan_names_a_member_that_an_enum_in_a_record_has_lost(bank_of):
    def with_states(members):
        return head("state: State").replace("import *", f"import *\nimport enum\nclass State(enum.Enum): {members}")

    bank = bank_of(CERTS, with_states("OPEN = 1; DONE = 2"))
    bank["a"].do("")
    plan = bank.plan(CERTS, with_states("OPEN = 1; CLOSED = 2"))
    assert (plan.changes, plan.may_lose_values) == (["State.DONE: member removed"], True)
    assert not bank.plan(CERTS, with_states("OPEN = 1; CLOSED = 2; DONE = 2")).warnings


def test_a_renamed_record_is_compared_with_its_predecessor(bank_of):
    bank = bank_of(CERTS, head(OLD))
    plan = bank.plan(CERTS.replace("Cert", "Proof"), head("name: str").replace("Cert", "Proof"))
    assert "  Proof.revoked: field removed" in plan.changes


def test_a_field_that_an_earlier_version_has_removed_is_not_reported_again(bank_of):
    bank = bank_of(CERTS, head(OLD))
    bank.switch(CERTS, head("name: str"))
    plan = bank.plan(CERTS, head("name: str; note: str = ''"))
    assert (plan.changes[1:], plan.warnings) == (["  Cert.note: field added (str)"], [])
    assert bank.plan(CERTS, head(OLD)).changes[1:] == ["  Cert.revoked: field added (bool)"]
    assert bank.plan(CERTS + "# a comment", head("name: str")).changes == []


@pytest.mark.parametrize("kind", RECORDS)
@pytest.mark.parametrize("fields", ["name: str", f"issuer: str; {OLD}", f"{OLD}; note: str = ''"])
def test_the_plan_knows_which_changes_make_entries_unreadable(bank_of, kind, fields):
    bank = with_one_cert(bank_of, kind)
    unreadable = bank.plan(CERTS, head(fields, kind)).unreadable
    assert not bank.plan(CERTS + MIGRATION, head(fields, kind)).unreadable
    bank.switch(CERTS, head(fields, kind))
    try:
        bank["a"].show("self.certs['a']")
    except TypeError:
        assert "the stored values of Account.certs could not be read" in unreadable[0]
    else:
        assert not unreadable


@pytest.mark.parametrize("kind", ["dataclass", "pydantic"])
@pytest.mark.parametrize("is_native", [False, True])
def test_results_leave_out_a_field_that_the_record_has_lost(bank_of, kind, is_native):
    bank = with_one_cert(bank_of, kind)
    if not is_native:
        bank.service.execute = bank.service.slow_path
    older_client = bank["a"]
    bank.switch(CERTS, head("name: str; is_revoked: bool = False", kind))
    for only_reads in (False, True):
        answer = decode_answer(bank.ask(encode_call("Account", "a", "get.json", {}), only_reads))
        assert codec.read(answer.values[0], Scope()) == {"name": "a", "is_revoked": False}
    with pytest.raises(TypeError, match="does not fit the class here"):
        older_client.get()
    bank["a"].do("self.certs['a'][0].cert.name = 'b'")
    bank.switch(CERTS, head(OLD, kind))
    assert bank["a"].show("self.certs['a'][0].cert.revoked") == "True"


def test_a_version_from_before_format_6_says_how_to_get_its_rules(bank_of):
    bank = bank_of(BEFORE)
    bank.state_format = 5
    assert not bank.plan(BEFORE).warnings
    bank.state_format = 6
    assert "if only by a comment" in bank.plan(BEFORE).warnings[0]
    bank.switch(BEFORE + "# a comment")
    assert not bank.plan(BEFORE + "# a comment").warnings
    assert bank.service.active.registry.hides_excluded


def test_a_new_field_has_the_default_inside_pydantics_field(bank_of):
    def with_fields(fields):
        return "import pydantic\n" + head(fields).replace(
            "@dataclass\nclass Cert", "@pydantic.dataclasses.dataclass\nclass Cert"
        )

    body = "cert: Cert | None = None\ndef put(self): self.cert = Cert('a')\ndef get(self): return self.cert.count"
    bank = bank_of(body, with_fields("name: str"))
    bank["a"].put()
    assert "lack `Cert.count`" in str(
        bank.plan(body, with_fields("name: str; count: int = pydantic.Field(gt=0)")).unreadable
    )
    bank.switch(body, with_fields("name: str; count: int = pydantic.Field(1, gt=0)"))
    assert bank["a"].get() == 1


def test_the_source_is_not_searched_again_for_each_class(bank_of):
    def searches(classes):
        others = "".join(f"@quorate.replicated\nclass Other{number}:\n    n: int = 0\n" for number in range(classes))
        head = HEAD.replace("@quorate.replicated", others + "@quorate.replicated", 1)
        bank.switch("n: int = 0", head)
        with patch.object(class_attributes, "outlines_of", wraps=class_attributes.outlines_of) as outlines:
            assert bank.plan("n: int = 0\nm: int = 0", head).changes == ["Account.m: field added (int)"]
        return outlines.call_count

    bank = bank_of("n: int = 0")

    assert searches(1) == searches(10)


def test_format_6_asks_before_a_migration_gets_an_edited_enum(bank_of):
    """Its replicas do not refuse that."""

    def with_states(members):
        return f"import enum\nclass State(enum.Enum): {members}\n{HEAD}"

    before, after = with_states("OPEN = 1; PAID = 2"), with_states("DRAFT = 1; OPEN = 2; PAID = 3")
    field, migration = "x: State = State.PAID\n", "def upgrade(self, old): self.x = State(old['x'])"
    bank = bank_of("pass")
    bank.state_format = 6
    bank.switch(field, before)
    plan = bank.plan(field + migration, after)
    assert plan.may_lose_values
    assert "the changed enum State" in " ".join(plan.warnings)
    assert bank.plan((field + migration).replace("State", "Stage"), after.replace("State", "Stage")).may_lose_values
    assert not bank.plan(field + migration, before).may_lose_values
    assert not bank.plan(field, after).may_lose_values
