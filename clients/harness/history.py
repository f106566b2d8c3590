"""The checker of histories: what transactional producers asked and were told, against what readers of committed records got, and when.

Every transaction writes one record to each partition. Times are the machine's monotonic clock, which Java and Python share. A producer that
was not told how its commit ended has the outcome "unknown", and then both ends are right.
"""
import collections

PARTITIONS = 3

# `ending`: when the producer began to ask for its end.
Transaction = collections.namedtuple("Transaction", "outcome ending")
# `transaction`: (producer, number).
Read = collections.namedtuple("Read", "partition offset transaction at")


def anomalies(transactions, reads):
    """Yields (kind, what) for all that is wrong with the reads of one reader that has come to the end. `transactions`: by (producer, number)."""
    found, last = collections.defaultdict(list), {}
    for read in reads:
        (producer, number), known = read.transaction, transactions.get(read.transaction)
        if known is None or known.outcome == "aborted":
            yield "aborted read", read
            continue
        if read.at < known.ending:
            yield "read past an open transaction", read
        if read.partition in found[read.transaction]:
            yield "doubled", read
            continue
        if number < last.get((producer, read.partition), -1):
            yield "out of order", read
        last[producer, read.partition] = number
        found[read.transaction].append(read.partition)
    for name, known in transactions.items():
        if 0 < len(found[name]) < PARTITIONS:
            yield "torn", f"{name} ({known.outcome}) is in partitions {found[name]} only"
        elif known.outcome == "committed" and not found[name]:
            yield "lost", name


def check_the_checker():
    """Raises unless each kind of anomaly is found in a history that has just that one."""
    known = {("p", n): Transaction(outcome, 5) for n, outcome in enumerate(("committed", "aborted", "unknown"))}

    def whole(number, at=6):
        return [Read(p, number, ("p", number), at) for p in range(PARTITIONS)]

    for wanted, reads in [(None, whole(0)), (None, whole(0) + whole(2)), ("lost", []), ("doubled", whole(0) * 2),
                          ("aborted read", whole(0) + whole(1)), ("torn", whole(0) + whole(2)[1:]), ("out of order", whole(2) + whole(0)),
                          ("read past an open transaction", whole(0, at=4))]:
        kinds = {kind for kind, _ in anomalies(known, reads)}
        assert kinds == {wanted} - {None}, f"the checker finds {kinds}, not {wanted}"
