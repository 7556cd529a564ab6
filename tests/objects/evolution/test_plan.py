"""What `quorate upgrade` says about a new version."""

from support.objects.migrations import HEAD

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
    assert bank.plan(AFTER + "# a comment") == ([], [], [])
    assert '"cents" is withdrawn' in bank.plan(BEFORE).changes[-1]


def test_classes_and_objections_are_listed(bank_of):
    bank = bank_of(BEFORE)
    assert bank.plan("", HEAD.replace("Account", "Purse")).changes == ["Account: class removed", "Purse: class added"]
    assert "no Map or Log any more" in bank.plan("log: list[int] = []").objections[0]
