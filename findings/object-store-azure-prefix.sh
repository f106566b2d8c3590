#!/usr/bin/env bash
# With the crate object_store 0.14.2, `list_paginated` on Azure leaves out the blob whose name is the whole prefix.
#
# Its prefix is a string, not a folder, so listing a full name is a way to find one object. The service does return that
# blob; the client drops it. A prefix that is one character shorter finds it.
#
# Needs Rust, a C compiler, Node and Python 3. Run by hand; works in a temporary folder; exits 1 if the behaviour has
# changed.
#
# Seen on 2026-12-31, with Azurite 3.37.0:
#   the service, data/one.avro: 1
#   object_store, data/one.avr: 1
#   object_store, data/one.avro: 0
set -euo pipefail

work=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null; rm -rf "$work"' EXIT
cd "$work"
npm install --silent --no-audit --no-fund --ignore-scripts azurite@3.37.0 --prefix .
export PORT KEY
PORT=$(python3 -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])')
KEY=$(printf 'not a secret' | base64)
AZURITE_ACCOUNTS=demo:$KEY node_modules/.bin/azurite-blob --blobHost 127.0.0.1 --blobPort "$PORT" \
    --inMemoryPersistence --silent --disableTelemetry --skipApiVersionCheck > azurite.log &
python3 -m venv venv
venv/bin/pip install --quiet --disable-pip-version-check azure-storage-blob==12.26.0

mkdir src
cat > Cargo.toml <<'TOML'
[package]
name = "prefix"
edition = "2024"
[dependencies]
object_store = { version = "=0.14.2", default-features = false, features = ["azure"] }
tokio = { version = "1", features = ["macros", "rt"] }
[profile.dev]
debug = false
TOML
cat > src/main.rs <<'RUST'
use object_store::azure::MicrosoftAzureBuilder;
use object_store::list::PaginatedListStore;

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let store = MicrosoftAzureBuilder::new()
        .with_account("demo")
        .with_access_key(std::env::var("KEY").unwrap())
        .with_container_name("files")
        .with_endpoint(format!("http://127.0.0.1:{}/demo", std::env::var("PORT").unwrap()))
        .with_allow_http(true)
        .build()
        .unwrap();
    for prefix in ["data/one.avr", "data/one.avro"] {
        let page = store.list_paginated(Some(prefix), Default::default()).await.unwrap();
        println!("object_store, {prefix}: {}", page.result.objects.len());
    }
}
RUST
cargo build --quiet

venv/bin/python - > seen <<'PYTHON'
import os
from azure.storage.blob import ContainerClient

files = ContainerClient(f"http://127.0.0.1:{os.environ['PORT']}/demo", "files",
                        {"account_name": "demo", "account_key": os.environ["KEY"]})
files.create_container()
files.upload_blob("data/one.avro", b"tea")
print("the service, data/one.avro:", len(list(files.list_blobs(name_starts_with="data/one.avro"))))
PYTHON
cargo run --quiet >> seen
cat seen
[[ $(sed 's/.*: //' seen | xargs) == "1 1 0" ]]
