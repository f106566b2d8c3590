"""A table `orders` in PostgreSQL or MariaDB, with a column of each common type, and random changes to it."""

import collections
import datetime
import itertools
import json
import uuid
from decimal import Decimal

from faults.mariadb import start_mariadb
from faults.postgres import start_postgres

# `draw(rng)` returns a value's text for SQL, and `parse` turns the database's text into what DuckDB should return.
Type = collections.namedtuple("Type", "draw parse")
MARKED_ROWS = 30
# The type of the column that gets a default. It is never NULL, for which the Avro converter would send that default.
DEFAULTED = "integer"


def integer(bits, low=None):
    return Type(lambda rng: rng.randrange(-2 ** (bits - 1) if low is None else low, 2 ** (bits - 1)), int)


def decimal(digits, *scales):
    return Type(lambda rng: f"{Decimal(rng.randrange(1 - 10**digits, 10**digits)).scaleb(-rng.choice(scales)):f}",
                Decimal)


def moment(pattern, parse):
    start = datetime.datetime(1971, 1, 1)
    return Type(lambda rng: format(start + datetime.timedelta(microseconds=rng.randrange(2 * 10**15)), pattern), parse)


def noise(rng):
    """One in ten is so large that PostgreSQL stores it apart from its row."""
    return rng.randbytes(3000 if rng.random() < 0.1 else rng.randrange(1, 9)).hex()


def array(draw, parse):
    return Type(lambda rng: "{" + ",".join(str(draw(rng)) for _ in range(len(noise(rng)) // 10 + 1)) + "}",
                lambda text: [parse(one) for one in text[1:-1].split(",")])


def in_utc(text):
    parsed = datetime.datetime.fromisoformat(text)
    return parsed.replace(tzinfo=parsed.tzinfo or datetime.UTC)


DATE, UUID = moment("%F", datetime.date.fromisoformat), Type(lambda rng: uuid.UUID(int=rng.getrandbits(128)), str)
LOCAL, ZONED = moment("%F %T.%f", datetime.datetime.fromisoformat), moment("%F %T.%f", in_utc)
JSON = Type(lambda rng: json.dumps({"a": noise(rng)}), str)
COMMON = {
    "smallint": integer(16), "int": integer(32), "bigint": integer(64), "numeric(10,2)": decimal(10, 2),
    "numeric(14,2)": decimal(14, 2), "numeric(30,6)": decimal(27, 6), "date": DATE, "json": JSON,
    "float4": Type(lambda rng: rng.randrange(4000) / 8, float), "float8": Type(lambda rng: rng.random(), float),
    "varchar(20)": Type(lambda rng: rng.choice(["", "tea", 'Grüße "☕"', "12"]), str), "text": Type(noise, str),
    "time(6)": moment("%T.%f", lambda text: f"{datetime.time.fromisoformat(text):%T.%f}"), DEFAULTED: integer(32),
}
WIDER = {"smallint": "int", "int": "bigint", "numeric(10,2)": "numeric(14,2)", "float4": "float8",
         "varchar(20)": "text"}


class Database:
    """A dialect has TYPES, the SCHEMA of its tables, and the patterns RETYPE and AS_TEXT."""

    def __init__(self, rng, sql):
        self.rng, self.sql, self.ids, self.key, self.id_step = rng, sql, set(), "id", 1
        self.names, self.marks = (f"c{number}" for number in itertools.count()), itertools.count()
        self.columns, self.fresh_ids = {next(self.names): kind for kind in self.TYPES}, itertools.count(1)
        sql(f"CREATE TABLE orders (id int PRIMARY KEY, mark int, {', '.join(map(' '.join, self.columns.items()))});"
            "CREATE TABLE signals (id varchar(42) PRIMARY KEY, type varchar(32), data varchar(2048))")

    def literal(self, name):
        kind = self.columns[name]
        return "NULL" if kind != DEFAULTED and self.rng.random() < 0.1 else f"'{self.TYPES[kind].draw(self.rng)}'"

    def new_id(self):
        self.ids.add(id_ := next(self.fresh_ids) * self.id_step)
        return id_

    def statement(self):
        if not self.ids or self.rng.random() < 0.25:
            return (f"INSERT INTO orders ({self.key}, {', '.join(self.columns)}) "
                    f"VALUES ({self.new_id()}, {', '.join(map(self.literal, self.columns))});")
        id_ = self.rng.choice(sorted(self.ids))
        if self.rng.random() < 0.2:
            self.ids.remove(id_)
            return f"DELETE FROM orders WHERE {self.key} = {id_};"
        changes = ", ".join(f"{name} = {self.literal(name)}" for name in self.rng.sample(list(self.columns), 3))
        return f"UPDATE orders SET {changes} WHERE {self.key} = {id_};"

    def change_rows(self, count):
        self.sql(f"BEGIN; {''.join(self.statement() for _ in range(count))} COMMIT;")

    def mark(self):
        """Writes a new number to so many rows that each partition gets one, and returns it."""
        mark = next(self.marks)
        self.sql(f"DELETE FROM orders WHERE {self.key} < 0; INSERT INTO orders ({self.key}, mark) VALUES "
                 + ", ".join(f"({id_}, {mark})" for id_ in range(-MARKED_ROWS, 0)))
        return mark

    def request_snapshot(self):
        data = json.dumps({"type": "blocking", "data-collections": [f"{self.SCHEMA}.orders"]})
        self.sql(f"INSERT INTO signals VALUES ('{next(self.marks)}', 'execute-snapshot', '{data}')")

    def rows(self):
        kinds = {self.key: "int", "mark": "int"} | self.columns
        cells = ", ".join(f"coalesce({self.AS_TEXT.format(name)}, 'NULL')" for name in kinds)
        lines = self.sql(f"SELECT concat_ws('|', 'row', {cells}, '') FROM orders ORDER BY {self.key}").splitlines()
        return [{name: None if text == "NULL" else self.TYPES[kind].parse(text)
                 for (name, kind), text in zip(kinds.items(), line.split("|")[1:])} for line in lines if "row|" in line]

    def truncate(self):
        self.ids.clear()
        self.sql("TRUNCATE orders")

    def update_keys(self):
        old = self.rng.sample(sorted(self.ids), min(10, len(self.ids)))
        self.ids -= set(old)
        self.sql("".join(f"UPDATE orders SET {self.key} = {self.new_id()} WHERE {self.key} = {id_};" for id_ in old))

    def add_column(self, kind=None, default=""):
        self.columns[name := next(self.names)] = kind or self.rng.choice(list(self.TYPES))
        self.sql(f"ALTER TABLE orders ADD COLUMN {name} {self.columns[name]} {default}")

    def add_default(self):
        self.add_column(DEFAULTED, "DEFAULT 7")

    def drop_column(self):
        del self.columns[name := self.rng.choice(list(self.columns))]
        self.sql(f"ALTER TABLE orders DROP COLUMN {name}")

    def rename_column(self):
        self.columns[new := next(self.names)] = self.columns.pop(old := self.rng.choice(list(self.columns)))
        self.sql(f"ALTER TABLE orders RENAME COLUMN {old} TO {new}")

    def widen_columns(self):
        wider = {name: WIDER[kind] for name, kind in self.columns.items() if kind in WIDER}
        self.columns |= wider
        self.sql(f"ALTER TABLE orders {', '.join(itertools.starmap(self.RETYPE.format, wider.items()))}")

    def widen_key(self):
        self.id_step = 2**32
        self.sql(f"ALTER TABLE orders {self.RETYPE.format(self.key, 'bigint')}")

    def rename_key(self):
        self.key = "order_id"
        self.sql("ALTER TABLE orders RENAME COLUMN id TO order_id")


class Postgres(Database):
    SCHEMA, RETYPE, AS_TEXT = "public", "ALTER {} TYPE {}", "{}::text"
    TYPES = COMMON | {
        "boolean": Type(lambda rng: rng.random() < 0.5, json.loads), "numeric": decimal(12, 0, 2, 6), "uuid": UUID,
        "timestamp": LOCAL, "timestamptz": ZONED, "jsonb": JSON, "int[]": array(*COMMON["int"]),
        "text[]": array(*UUID), "uuid[]": array(*UUID), "date[]": array(*DATE),
        "bytea": Type(lambda rng: f"\\x{noise(rng)}", lambda text: bytes.fromhex(text[2:])),
    }

    def __init__(self, servers, rng):
        self.port, sql = start_postgres(servers)
        super().__init__(rng, lambda text: sql(f"\\pset format unaligned\n\\encoding UTF8\n{text}"))
        self.sql("ALTER TABLE orders REPLICA IDENTITY FULL")

    def connector(self, name, _):
        return {"connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput",
                "database.user": "postgres", "database.dbname": "postgres", "slot.name": name, "publication.name": name}


class MariaDb(Database):
    SCHEMA, RETYPE, AS_TEXT = "shop", "MODIFY {} {}", "CAST({} AS CHAR)"
    TYPES = COMMON | {
        "tinyint": integer(8), "int unsigned": integer(33, 0), "datetime(6)": LOCAL, "timestamp(6) NULL": ZONED,
        "datetime": moment("%F %T", LOCAL.parse), "year": moment("%Y", int), "blob": Type(noise, str.encode),
        "enum('new','paid')": Type(lambda rng: rng.choice(["new", "paid"]), str),
    }

    def __init__(self, servers, rng):
        self.port, sql = start_mariadb(servers)
        self.server_ids = itertools.count(100)
        # Debezium sends only nulls for a column that is added under the alias FLOAT4.
        super().__init__(rng, lambda text: sql(text.replace(" float4", " float")))

    def connector(self, name, bootstrap):
        return {"connector.class": "io.debezium.connector.mariadb.MariaDbConnector", "database.user": "root",
                "database.server.id": next(self.server_ids), "database.include.list": "shop",
                "include.schema.changes": "false", "schema.history.internal.kafka.bootstrap.servers": bootstrap,
                "schema.history.internal.kafka.topic": f"{name}-history"}
