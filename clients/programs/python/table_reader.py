"""Queries Iceberg tables with one of six readers.

Usage: table_reader.py READER

Each pickle on stdin is a catalog, the name of a method and its arguments, and is answered by one on stdout. A catalog
is its URL, `USER:PASSWORD` or None, and further properties. A condition is the path of a column, an operator and a
value.
"""

import datetime
import decimal
import functools
import itertools
import operator
import os
import pickle
import sys
import traceback

POSITION = ["_kafka_partition", "_kafka_offset"]
OPERATORS = {"=": operator.eq, ">=": operator.ge, "<": operator.lt}
_numbers = itertools.count()


class PyIceberg:
    def __init__(self, url, login, properties):
        from pyiceberg.catalog import load_catalog

        self.catalog = load_catalog(type="rest", uri=url, **({"credential": login} if login else {}), **properties)

    def load(self, table):
        return self.catalog.load_table(("kafka", table))

    def rows(self, table, columns=("*",)):
        return self.load(table).scan(selected_fields=tuple(columns)).to_arrow().to_pylist()

    def count(self, table):
        return self.load(table).scan().count()

    def sum(self, table, column):
        return sum(row[column] for row in self.rows(table, [column]))

    def positions(self, table, conditions):
        from pyiceberg import expressions as its

        kinds = {"=": its.EqualTo, ">=": its.GreaterThanOrEqual, "<": its.LessThan}
        terms = [its.IsNull(".".join(path)) if how == "is null" else kinds[how](".".join(path), value)
                 for path, how, value in conditions]
        return self.load(table).scan(functools.reduce(its.And, terms), tuple(POSITION)).to_arrow().to_pylist()

    def files(self, table):
        """Returns the URLs of all files that the table names."""
        table = self.load(table)
        found = {table.metadata_location, *(one.metadata_file for one in table.metadata.metadata_log)}
        for snapshot in table.snapshots():
            found.add(snapshot.manifest_list)
            for manifest in snapshot.manifests(table.io):
                if manifest.manifest_path not in found:
                    found.add(manifest.manifest_path)
                    found.update(entry.data_file.file_path for entry in manifest.fetch_manifest_entry(table.io))
        return found


class Frames(PyIceberg):
    """A library of data frames, which is given PyIceberg's table."""

    def positions(self, table, conditions):
        terms = [self.column(path).is_null() if how == "is null" else OPERATORS[how](self.column(path), value)
                 for path, how, value in conditions]
        return self.collect(self.frame(table).filter(functools.reduce(operator.and_, terms)).select(*POSITION))

    def rows(self, table):
        return self.collect(self.frame(table))

    def sum(self, table, column):
        return self.collect(self.frame(table).select(self.column([column]).sum()))[0][column]


class Polars(Frames):
    def frame(self, table):
        import polars

        return polars.scan_iceberg(self.load(table))

    def column(self, path):
        import polars

        return functools.reduce(lambda parent, name: parent.struct.field(name), path[1:], polars.col(path[0]))

    def collect(self, frame):
        return frame.collect().to_arrow().to_pylist()

    def count(self, table):
        import polars

        return self.frame(table).select(polars.len()).collect().item()


class Daft(Frames):
    def frame(self, table):
        import daft

        return daft.read_iceberg(self.load(table))

    def column(self, path):
        import daft

        return functools.reduce(operator.getitem, path[1:], daft.col(path[0]))

    def collect(self, frame):
        return frame.to_arrow().to_pylist()

    def count(self, table):
        return self.frame(table).count_rows()


class Sql:
    """A dialect has `query`, the pattern of a table's name, its quote for names, and the patterns of its literals."""

    def literal(self, value):
        if isinstance(value, bool | int):
            return str(value)
        if isinstance(value, str | bytes):
            return self.LITERALS[type(value)].format((value.encode() if isinstance(value, str) else value).hex())
        if isinstance(value, decimal.Decimal):
            return f"CAST('{value:f}' AS DECIMAL(38, {max(0, -value.as_tuple().exponent)}))"
        if isinstance(value, datetime.datetime):
            return self.LITERALS["utc" if value.tzinfo else "local"].format(f"{value:%Y-%m-%d %H:%M:%S.%f}")
        return self.LITERALS[type(value)].format(value)

    def select(self, what, table, rest=""):
        return self.query(f"SELECT {what} FROM {self.TABLE.format(self.name, table)} {rest}")

    def rows(self, table, columns=("*",)):
        return self.select(", ".join(columns), table)

    def count(self, table):
        return self.select("count(*) AS n", table)[0]["n"]

    def sum(self, table, column):
        return self.select(f"sum({column}) AS n", table)[0]["n"]

    def positions(self, table, conditions):
        terms = [f"{'.'.join(self.QUOTE + name + self.QUOTE for name in path)} {how} "
                 + ("" if value is None else self.literal(value)) for path, how, value in conditions]
        return self.select(", ".join(POSITION), table, f"WHERE {' AND '.join(terms)}")


class DuckDb(Sql):
    TABLE, QUOTE, name = '{}.kafka."{}"', '"', "chronik"
    LITERALS = {str: "decode(unhex('{}'))", bytes: "unhex('{}')", float: "'{}'::DOUBLE", datetime.date: "DATE '{}'",
                "utc": "TIMESTAMPTZ '{}+00'", "local": "TIMESTAMP '{}'"}

    def __init__(self, url, login, _):
        import duckdb

        self.connection = duckdb.connect()
        how = "CLIENT_ID '{}', CLIENT_SECRET '{}'".format(*login.split(":")) if login else "AUTHORIZATION_TYPE 'none'"
        self.connection.execute(f"ATTACH '' AS chronik (TYPE iceberg, ENDPOINT '{url}', {how})")

    def query(self, text):
        return self.connection.execute(text).to_arrow_table().to_pylist()


class ClickHouse(Sql):
    TABLE, QUOTE = "{}.`kafka.{}`", "`"
    LITERALS = {str: "unhex('{}')", bytes: "unhex('{}')", float: "toFloat64('{}')", datetime.date: "toDate32('{}')",
                "utc": "toDateTime64('{}', 6, 'UTC')", "local": "toDateTime64('{}', 6)"}

    def __init__(self, url, login, _):
        self.name = f"chronik{next(_numbers)}"
        credential = f", catalog_credential = '{login}'" if login else ""
        self.session().query(f"CREATE DATABASE {self.name} ENGINE = DataLakeCatalog('{url}') "
                             f"SETTINGS catalog_type = 'rest', warehouse = 'chronik'{credential}")

    @staticmethod
    @functools.cache
    def session():
        from chdb import session

        made = session.Session()
        made.query("SET allow_database_iceberg = 1, output_format_arrow_string_as_string = 0")
        return made

    def query(self, text):
        import pyarrow

        result = self.session().query(text, "Arrow").bytes()
        return pyarrow.ipc.open_file(result).read_all().to_pylist() if result else []


class Spark(Sql):
    TABLE, QUOTE = "{}.kafka.`{}`", "`"
    LITERALS = {str: "CAST(X'{}' AS STRING)", bytes: "X'{}'", float: "CAST('{}' AS DOUBLE)", datetime.date: "DATE '{}'",
                "utc": "TIMESTAMP '{}Z'", "local": "TIMESTAMP_NTZ '{}'"}

    def __init__(self, url, login, properties):
        from pyspark.sql import SparkSession

        self.name = f"chronik{next(_numbers)}"
        self.session = SparkSession.builder.master("local[1]").config(map={
            "spark.driver.extraClassPath": f"{os.environ['ICEBERG_JARS']}/*", "spark.ui.enabled": False,
            "spark.driver.extraJavaOptions": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
            "spark.sql.shuffle.partitions": 1, "spark.sql.codegen.wholeStage": False,
            "spark.sql.extensions": "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions"}).getOrCreate()
        self.session.conf.set(f"spark.sql.catalog.{self.name}", "org.apache.iceberg.spark.SparkCatalog")
        settings = {"type": "rest", "uri": url, "cache-enabled": "false", **({"credential": login} if login else {})}
        for key, value in (settings | properties).items():
            self.session.conf.set(f"spark.sql.catalog.{self.name}.{key}", value)

    def query(self, text):
        return [row.asDict(recursive=True) for row in self.session.sql(text).collect()]

    def compact(self, table):
        """Returns the number of data files that were rewritten."""
        [result] = self.query(f"CALL {self.name}.system.rewrite_data_files(table => '{self.name}.kafka.`{table}`', "
                              "options => map('rewrite-all', 'true'))")
        return result["rewritten_data_files_count"]


def plain(value):
    """Returns a value without the classes of a reader's own time zones."""
    if isinstance(value, dict):
        return {key: plain(one) for key, one in value.items()}
    if isinstance(value, list | tuple):
        return [plain(one) for one in value]
    return value.astimezone(datetime.UTC) if isinstance(value, datetime.datetime) and value.tzinfo else value


def main(name):
    # What the libraries print must not get between the answers.
    answers = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)
    [kind] = [kind for kind in (PyIceberg, DuckDb, Polars, Daft, ClickHouse, Spark) if kind.__name__.lower() == name]
    connect = functools.cache(lambda url, login, properties: kind(url, login, dict(properties)))
    while sys.stdin.buffer.peek(1):
        catalog, method, arguments = pickle.load(sys.stdin.buffer)
        try:
            answer = None, plain(getattr(connect(*catalog), method)(*arguments))
        except BaseException as error:
            traceback.print_exc()
            answer = f"{type(error).__name__}: {error}"[:1500], None
        pickle.dump(answer, answers)
        answers.flush()


if __name__ == "__main__":
    main(sys.argv[1])
