#!/usr/bin/env bash
# ClickHouse no longer finds a struct's fields once any column has been added to an Iceberg table, even an unrelated one
# at the top level. A query that selects or filters by such a field fails. The whole struct can still be selected.
#
# PyIceberg writes a row, adds a column, and writes another. The first file then has an older schema than the table.
#
# Needs Python 3.11. Run by hand; works in a temporary folder; exits 1 if the behaviour has changed.
#
# Seen on 2027-01-04 with chdb-core 26.11.1 and pyiceberg 0.12.0:
#   filter, before: 1
#   struct, after: ('Oslo') ('Rome')
#   field, after: NOT_FOUND_COLUMN_IN_BLOCK
#   filter, after: NOT_FOUND_COLUMN_IN_BLOCK
set -euo pipefail

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
python3 -m pip install --quiet --no-compile --target packages 'pyiceberg[pyarrow,sql-sqlite]==0.12.0'
python3 -m pip install --quiet --no-compile --target packages --no-deps chdb-core==26.11.1

PYTHONPATH=packages python3 - <<'PYTHON'
import os
import re
import chdb
import pyarrow as pa
from pyiceberg.catalog.sql import SqlCatalog
from pyiceberg.types import StringType


def ask(what, condition="true"):
    query = f"select {what} from icebergLocal('{os.getcwd()}/db/rows') where {condition} order by id"
    try:
        return " ".join(str(chdb.query(query, "TSV")).split())
    except Exception as error:
        return re.search(r"\(([A-Z_]+)\)", str(error))[1]


catalog = SqlCatalog("finding", uri="sqlite:///catalog.db", warehouse=os.getcwd())
catalog.create_namespace("db")
first = pa.Table.from_pylist([{"id": 1, "place": {"city": "Oslo"}}])
table = catalog.create_table("db.rows", first.schema)
table.append(first)
print("filter, before:", before := ask("id", "place.city = 'Oslo'"))
table.update_schema().add_column("note", StringType()).commit()
table.append(pa.Table.from_pylist([{"id": 2, "place": {"city": "Rome"}, "note": "new"}]))
print("struct, after:", whole := ask("place"))
print("field, after:", field := ask("place.city"))
print("filter, after:", after := ask("id", "place.city = 'Oslo'"))
assert (before, whole) == ("1", "('Oslo') ('Rome')") and field == after == "NOT_FOUND_COLUMN_IN_BLOCK"
PYTHON
