#!/usr/bin/env bash
# chDB, which is ClickHouse in a Python process, reports a logical error for a table with the Kafka engine, and creates
# the table all the same.
#
# The error says that a shutdown was called, in a session that has just begun. No broker is involved.
#
# Needs Python 3 with pip. Run by hand; works in a temporary folder; exits 1 if the behaviour has changed.
#
# Output:
#   chdb-core 26.11.1
#   Code: 49. DB::Exception: Shutdown was called. (LOGICAL_ERROR)
#   exists: 1
set -euo pipefail

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
python3 -m pip install --quiet --disable-pip-version-check --no-deps --target packages chdb-core==26.11.1

PYTHONPATH=packages python3 - > seen <<'PYTHON'
from chdb.session import Session

session = Session()
try:
    session.query("CREATE TABLE orders (item String) ENGINE = Kafka('127.0.0.1:1', 'orders', 'shop', 'JSONEachRow')")
except Exception as error:
    print(error)
print("exists:", int(session.query("EXISTS TABLE orders", "CSV").bytes()))
session.close()
PYTHON
cat seen
diff seen - <<'EXPECTED'
Code: 49. DB::Exception: Shutdown was called. (LOGICAL_ERROR)
exists: 1
EXPECTED
