from quorate import TableService


class Stock(TableService):
    """How many there are of each thing: `put THING N`, `take THING N`, `count THING`."""

    def execute(self, operation, context):
        match operation.split():
            case [b"count", thing]:
                return b"%d" % (self.table.get(thing) or 0)
            case [(b"put" | b"take") as verb, thing, number] if number.isdigit() and len(number) < 10:
                change = int(number) if verb == b"put" else -int(number)
                left = (self.table.get(thing) or 0) + change
                if left < 0:
                    return b"error: there are not so many"
                self.table.put(thing, left)
                return b"%d" % left
        return b"error: the operations are `put THING N`, `take THING N` and `count THING`"

    def only_reads(self, operation):
        return operation.startswith(b"count ")

    def sample_operation(self, random):
        """One operation that clients may ask for. Only the simulator needs this method."""
        verb = random.choice(("put", "take", "count"))
        number = "" if verb == "count" else f" {random.randint(1, 9)}"
        return f"{verb} {random.choice(('apples', 'pears'))}{number}".encode()
