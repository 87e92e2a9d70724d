"""A shop: accounts, stock, numbers of invoices, and jobs that several workers claim.

An order changes the stock, a counter, an account and the jobs in one transaction, so all of that
happens or nothing. There is no loop around a conflict, and no query is built from input.

    python psdb-python/examples/shop.py
"""

from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

import psdb


@dataclass
class Account:
    email: str
    orders: list[int] = field(default_factory=list)
    _id: str | None = None


@dataclass
class Article:
    _id: str
    left: int


@dataclass
class Job:
    invoice: int
    article: str
    state: str = "new"
    worker: int | None = None


class Shop:
    def __init__(self, db: psdb.Client) -> None:
        self.db = db
        self.accounts = db.create("accounts", model=Account, unique=["email"], exist_ok=True)
        self.stock = db.create("stock", model=Article, exist_ok=True)
        self.counters = db.create("counters", exist_ok=True)
        self.jobs = db.create("jobs", model=Job, index=["state"], exist_ok=True)

    def register(self, email: str) -> str | None:
        """Opens an account, unless one has this address already."""
        try:
            return self.accounts.insert(Account(email))
        except psdb.UniqueViolation:
            return None

    def order(self, email: str, article: str) -> int | None:
        """Returns the number of the invoice, or None if the customer or the article is missing."""

        # If another order comes in between, this runs again.
        def sell(tx: psdb.Transaction) -> int | None:
            accounts, stock = self.accounts.within(tx), self.stock.within(tx)
            account, item = accounts.get_by("email", email), stock.get(article)
            if account is None or account._id is None or item is None or item.left == 0:
                return None
            stock.update(article, {"left": item.left - 1})

            counter = self.counters.within(tx).update(
                "invoices", lambda c: {"n": c.get("n", 0) + 1}, upsert=True, returning="new"
            )
            invoice: int = counter["n"]
            accounts.update(account._id, lambda a: {"orders": [*a.orders, invoice]})
            self.jobs.within(tx).insert(Job(invoice, article))
            return invoice

        return self.db.run_transaction(sell)

    def work(self, worker: int) -> list[int]:
        """Sends out what was ordered, oldest order first. Several workers can do this at a time."""
        sent = []
        while job := self.jobs.find_and_update(
            lambda j: j.state == "new", {"state": "sent", "worker": worker}, sort="invoice"
        ):
            sent.append(job.invoice)
        return sent


def main() -> None:
    with psdb.memory() as db, ThreadPoolExecutor(8) as threads:  # psdb.open("shop") keeps the data
        shop = Shop(db)
        ada = shop.register("ada@example.com")
        assert ada is not None and shop.register("ada@example.com") is None
        shop.stock.insert(Article("lamp", left=5))

        # Eight orders come in at the same time, and there are five lamps.
        orders = threads.map(lambda _: shop.order("ada@example.com", "lamp"), range(8))
        invoices = sorted(invoice for invoice in orders if invoice is not None)
        assert invoices == [1, 2, 3, 4, 5]
        assert shop.order("' or True or '", "lamp") is None

        # Three workers share the jobs.
        sent = sorted(invoice for share in threads.map(shop.work, range(3)) for invoice in share)
        assert sent == invoices
        assert shop.accounts.get(ada) == Account("ada@example.com", invoices, ada)
        print(f"sent {sent}; left in stock: {shop.stock.get('lamp')}")


if __name__ == "__main__":
    main()
