#!/usr/bin/env bash
# After a float column is widened to double, PyIceberg finds minus infinity in older files for `x >= -1e300`.
#
# For the file's own type, a bound below the least float counts as always true.
#
# Needs Python 3.11. Run by hand; works in a temporary folder; exits 1 if the behaviour has changed.
#
# Seen on 2026-12-31 with pyiceberg 0.12.0:
#   x >= -1e+30: [1.0]
#   x >= -1e+300: [-inf, 1.0]
set -euo pipefail

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
python3 -m pip install --quiet --no-compile --target packages 'pyiceberg[pyarrow,sql-sqlite]==0.12.0'

PYTHONPATH=packages python3 - <<'PYTHON'
import os
import pyarrow as pa
from pyiceberg.catalog.sql import SqlCatalog
from pyiceberg.expressions import GreaterThanOrEqual
from pyiceberg.types import DoubleType

rows = pa.table({"x": pa.array([float("-inf"), 1.0], pa.float32())})
catalog = SqlCatalog("finding", uri="sqlite:///catalog.db", warehouse=f"file://{os.getcwd()}")
catalog.create_namespace("db")
table = catalog.create_table("db.rows", rows.schema)
table.append(rows)
table.update_schema().update_column("x", DoubleType()).commit()
for bound, count in (-1e30, 1), (-1e300, 2):
    print(f"x >= {bound}:", found := table.scan(GreaterThanOrEqual("x", bound)).to_arrow()["x"].to_pylist())
    assert len(found) == count
PYTHON
