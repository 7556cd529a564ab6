import sqlite3

import quorate


@quorate.replicated
class Stock:
    counts: quorate.Map[str, int] = quorate.Map()
    changes: quorate.Log[tuple[str, int]] = quorate.Log()

    def add(self, item: str, count: int) -> None:
        self.counts[item] = self.counts.get(item, 0) + count
        self.changes.append((item, self.counts[item]))

    @quorate.reads
    def head(self) -> int:
        return len(self.changes)

    @quorate.reads
    def since(self, position: int) -> list[tuple[str, int]]:
        return self.changes[position : position + 1000]


def mirror(cluster: quorate.Client, db: sqlite3.Connection) -> None:
    stock = cluster.open(Stock, "main")
    db.execute("create table if not exists stock(item primary key, count, position)")
    (position,) = db.execute("select coalesce(max(position), 0) from stock").fetchone()
    for head in cluster.watch(quorate.call(stock.head)):
        while position < head:
            with db:  # a page and its position are stored together
                for item, count in stock.since(position):
                    position += 1
                    db.execute("replace into stock values(?, ?, ?)", (item, count, position))


if __name__ == "__main__":
    with quorate.connect_sync("mirror-data/client") as cluster:
        mirror(cluster, sqlite3.connect("stock.db"))
