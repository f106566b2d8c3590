#!/usr/bin/env bash
# Cargo 1.95: any override for a package, even one of `opt-level` alone, makes that package forget the profile's `strip`.
#
# A release profile with `strip = false` passes no `-C strip` to rustc. With `[profile.release.package.demo]
# opt-level = "s"` beside it, Cargo passes `-C strip=debuginfo`, its default, although the other settings are inherited.
# That matters with Zig as the linker, which then removes the symbols too (zig-strip-debug-removes-symbols.sh).
#
# Needs Rust. Run by hand; works in a temporary folder; exits 1 if the behaviour has changed.
#
# Seen on 2027-01-04 with Cargo 1.95.0:
#   plain: nothing
#   with an override: strip=debuginfo
#   with strip in the override: nothing
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
cargo --version
cargo init --quiet --vcs none --name demo

check() {
    local flag
    printf '%s\n' "$2" >>Cargo.toml
    flag=$(cargo build --release --verbose --target-dir target 2>&1 | grep -o 'strip=[a-z]*' || echo nothing)
    echo "$1: $flag"
    [[ $flag == "$3" ]]
}

check "plain" $'[profile.release]\nstrip = false' nothing
check "with an override" $'[profile.release.package.demo]\nopt-level = "s"' strip=debuginfo
check "with strip in the override" 'strip = false' nothing
