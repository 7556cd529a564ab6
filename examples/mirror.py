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
    def since(self, cursor: quorate.Cursor | None) -> tuple[list[tuple[str, int]], quorate.Cursor]:
        return self.changes.since(cursor, 1000)


def mirror(cluster: quorate.Client, db: sqlite3.Connection) -> None:
    db.execute("create table if not exists stock(item primary key, count)")
    db.execute("create table if not exists progress as select null as cursor")
    (start,) = db.execute("select cursor from progress").fetchone()
    for changes, cursor in cluster.tail(cluster.open(Stock, "main").since, start):
        with db:  # a page and its cursor are stored together
            db.executemany("replace into stock values(?, ?)", changes)
            db.execute("update progress set cursor = ?", (cursor,))


if __name__ == "__main__":
    with quorate.connect_sync("mirror-data/client") as cluster:
        mirror(cluster, sqlite3.connect("stock.db"))
