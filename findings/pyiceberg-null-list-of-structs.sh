#!/usr/bin/env bash
# PyIceberg reads a list of structs that is null as an empty list. A null list of integers stays null.
#
# The file is written by pyarrow, which reads both nulls back. PyIceberg builds such a list again from its offsets when it
# projects a file, and leaves out which lists are null.
#
# Needs Python 3.11. Run by hand; works in a temporary folder; exits 1 if the behaviour has changed.
#
# Seen on 2026-12-30 with pyiceberg 0.12.0:
#   pyarrow: [{'structs': None, 'integers': None}]
#   PyIceberg: [{'structs': [], 'integers': None}]
set -euo pipefail

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
python3 -m pip install --quiet --no-compile --target packages 'pyiceberg[pyarrow,sql-sqlite]==0.12.0'

PYTHONPATH=packages python3 - <<'PYTHON'
import os
import pyarrow as pa
import pyarrow.parquet
from pyiceberg.catalog.sql import SqlCatalog

schema = pa.schema({"structs": pa.list_(pa.struct({"n": pa.int64()})), "integers": pa.list_(pa.int64())})
nulls = [{"structs": None, "integers": None}]
pa.parquet.write_table(pa.Table.from_pylist(nulls, schema), "rows.parquet")
catalog = SqlCatalog("finding", uri="sqlite:///catalog.db", warehouse=f"file://{os.getcwd()}")
catalog.create_namespace("db")
table = catalog.create_table("db.rows", schema)
table.add_files([f"file://{os.getcwd()}/rows.parquet"])
print("pyarrow:", direct := pa.parquet.read_table("rows.parquet").to_pylist())
print("PyIceberg:", scanned := table.scan().to_arrow().to_pylist())
assert direct == nulls and scanned == [{"structs": [], "integers": None}]
PYTHON
