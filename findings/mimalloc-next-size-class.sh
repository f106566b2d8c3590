#!/usr/bin/env bash
# With the crate mimalloc 0.1.52, a value that exactly fills a size class takes a block of the next one.
#
# The crate asks for every allocation with an alignment, and mimalloc 3.3.2 then adds that alignment to the size unless
# the class is a power of two. So shrinking a structure to 448 bytes saves nothing: it still takes 512. With the crate's
# version 3.7.3 it takes 448.
#
# Needs Rust and a C compiler. Run by hand; works in a temporary folder; exits 1 if the behaviour has changed.
#
# Seen on 2026-12-27 (bytes asked for: the usual size of the block):
#   mimalloc 0.1.52: 48:64 96:112 256:256 448:512
#   mimalloc 3.7.3: 48:48 96:96 256:256 448:448
set -euo pipefail

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
mkdir src

cat > src/main.rs <<'RUST'
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

unsafe extern "C" {
    fn mi_usable_size(block: *const u64) -> usize;
}

fn main() {
    for bytes in [48, 96, 256, 448] {
        let values: Vec<Vec<u64>> = (0..10_000).map(|_| vec![1; bytes / 8]).collect();
        let mut sizes: Vec<usize> = values.iter().map(|value| unsafe { mi_usable_size(value.as_ptr()) }).collect();
        sizes.sort();
        print!(" {bytes}:{}", sizes[sizes.len() / 2]);
    }
}
RUST

with() {
    printf '[package]\nname = "sizes"\nedition = "2024"\n[dependencies]\nmimalloc = "=%s"\nlibmimalloc-sys = "=%s"\n' \
        "$1" "$2" > Cargo.toml
    rm -f Cargo.lock
    echo "mimalloc $1:$(cargo run --quiet --target-dir target)"
}

seen=$(with 0.1.52 0.1.49; with 3.7.3 3.7.3)
echo "$seen"
[[ $seen == $'mimalloc 0.1.52: 48:64 96:112 256:256 448:512\nmimalloc 3.7.3: 48:48 96:96 256:256 448:448' ]]
