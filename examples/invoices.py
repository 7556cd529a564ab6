from dataclasses import dataclass
from datetime import datetime, timedelta

import quorate


@dataclass
class Invoice:
    reference: str
    customer: str
    due: datetime | None  # None once it is paid or overdue, which takes it out of `by_due`


@quorate.replicated
class Billing:
    invoices: quorate.Map[int, Invoice] = quorate.Map()
    by_reference = quorate.Index(invoices, "reference", unique=True)
    by_customer = quorate.Index(invoices, "customer", "reference")
    by_due = quorate.Index(invoices, "due")
    reminders: quorate.Log[str] = quorate.Log()

    def issue(self, reference: str, customer: str, term: timedelta) -> None:
        if not self.invoices:
            quorate.call_every(1, self._remind)
        self.invoices[len(self.invoices)] = Invoice(reference, customer, quorate.now() + term)

    def pay(self, reference: str) -> None:
        if (invoice := self.by_reference.get(reference)) is None:
            raise KeyError(reference)
        invoice.due = None

    def _remind(self) -> None:
        for _, invoice in self.by_due.find(stop=quorate.now(), limit=1000):
            self.reminders.append(f"{invoice.customer} owes {invoice.reference}")
            invoice.due = None

    @quorate.reads
    def of(self, customer: str, after: quorate.Cursor | None = None) -> tuple[list[Invoice], quorate.Cursor | None]:
        entries, cursor = self.by_customer.page(customer, after=after)
        return [invoice for _, invoice in entries], cursor

    @quorate.reads
    def reminders_since(self, cursor: quorate.Cursor | None = None) -> tuple[list[str], quorate.Cursor]:
        return self.reminders.since(cursor)


if __name__ == "__main__":
    with quorate.connect_sync("invoices-data/client") as cluster:
        billing = cluster.open(Billing, "main")
        billing.issue("A-1", "oslo", timedelta(days=30))
        billing.issue("A-2", "oslo", timedelta(seconds=1))
        print([invoice.reference for invoice in billing.of("oslo")[0]])
        print(next(page for page, _ in cluster.tail(billing.reminders_since, None) if page))
