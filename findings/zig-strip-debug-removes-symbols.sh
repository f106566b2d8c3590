#!/usr/bin/env bash
# With cargo-zigbuild 0.24.1 and Zig 0.15.2, a release build has no symbol table, although cargo only asks to remove
# the debug information. Profiles and backtraces then have no function names. `strip = "none"` keeps them.
#
# Needs Rust, Python 3 and binutils on Linux. Run by hand; works in a temporary folder; exits 1 if the behaviour has
# changed.
#
# Seen on 2026-12-31, with Rust 1.95.0, as the number of symbols named `main`:
#   cargo, debuginfo: 1
#   zig, debuginfo: 0
#   zig, none: 1
set -euo pipefail

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
python3 -m venv venv
venv/bin/pip install --quiet --disable-pip-version-check --no-compile cargo-zigbuild==0.24.1 ziglang==0.15.2
export PATH=$work/venv/bin:$PATH CARGO_TARGET_DIR=$work/target
cargo init --quiet --vcs none --name hello
target=$(uname -m)-unknown-linux-gnu

count() {
    CARGO_PROFILE_RELEASE_STRIP=$2 cargo "$3" --quiet --release --target "$4"
    echo "$1, $2: $(nm "target/$target/release/hello" 2>/dev/null | grep -c ' main$')"
}
{
    count cargo debuginfo build "$target"
    count zig debuginfo zigbuild "$target.2.28"
    count zig none zigbuild "$target.2.28"
} | tee seen
[[ $(cut -d' ' -f3 seen | xargs) == "1 0 1" ]]
