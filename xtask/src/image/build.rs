//! Builds the static binary with only Rust and a C compiler. Rust's musl target includes its own C library, and the C
//! parts (the allocator, zstd) are compiled with `musl-gcc` if it is available, otherwise with the system's `cc`.
//!
//! musl is ABI-compatible with glibc for what these parts use, so glibc's headers work, provided that the C standard
//! and the checks are chosen so that they reference no glibc-only functions.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

use crate::repo::Repo;
use crate::step::Step;

/// C flags that avoid glibc-only functions: the fortified ones, C23's number parsers, and mimalloc's `backtrace`.
const HEADERS_OF_GLIBC: &str = "-U_FORTIFY_SOURCE -std=gnu11 -DMI_HAS_EXECINFOH=0";

/// The largest binary that is shipped.
const SHIPPED_BYTES_MAX: usize = 36_000_000;
/// The file with the symbols of the shipped binary. Debuggers and `perf` find it if it lies next to that.
pub const SYMBOLS: &str = "chronik.debug";

/// Chooses the binary of an image or a release.
#[derive(clap::Args)]
pub struct Choice {
    /// Use this static binary, which still has its symbols, instead of building one
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// For tests: use this dynamically linked binary. An image also gets the libraries that it needs
    #[arg(long, value_name = "FILE", conflicts_with = "binary")]
    dynamic: Option<PathBuf>,
    /// A static busybox to use as the test image's shell
    #[arg(long, value_name = "FILE", default_value = "/bin/busybox")]
    busybox: PathBuf,
}

/// The binary of an image or a release.
pub struct Binary {
    /// The file that the linker wrote.
    pub path: PathBuf,
    /// Its content without the symbols.
    pub program: Vec<u8>,
    /// The content of [`SYMBOLS`].
    pub symbols: Vec<u8>,
    /// The paths of the shared libraries that it loads. Empty for all that is shipped.
    pub libraries: Vec<String>,
}

impl Choice {
    /// Builds or reads the binary, and separates its symbols.
    pub fn binary(&self, repo: &Repo) -> Result<Binary> {
        let given = self.binary.clone().or_else(|| self.dynamic.clone());
        let path = std::path::absolute(given.map_or_else(|| static_binary(repo), Ok)?)?;
        let (program, symbols) = split(&path)?;
        if self.dynamic.is_some() {
            return Ok(Binary { libraries: libraries(&path)?, path, program, symbols });
        }
        check_static(&program).with_context(|| format!("{}", path.display()))?;
        ensure!(
            program.len() <= SHIPPED_BYTES_MAX,
            "the binary has {} bytes without its symbols, and at most {SHIPPED_BYTES_MAX} are shipped: \
             `nm --size-sort --demangle {}` shows what is large",
            program.len(),
            path.display()
        );
        Ok(Binary { path, program, symbols, libraries: Vec::new() })
    }

    /// Reads the test image's shell.
    pub fn busybox(&self) -> Result<Vec<u8>> {
        let path = self.busybox.display();
        let shell = fs::read(&self.busybox).with_context(|| {
            format!("read {path}: install Debian's busybox-static, or name one with --busybox")
        })?;
        check_static(&shell).with_context(|| path.to_string())?;
        Ok(shell)
    }
}

fn libraries(binary: &Path) -> Result<Vec<String>> {
    let listed = Command::new("ldd").arg(binary).output().context("run ldd")?;
    let text = String::from_utf8_lossy(&listed.stdout);
    Ok(text.split_whitespace().filter(|word| word.starts_with('/')).map(String::from).collect())
}

/// Returns the binary without its symbols, and the symbols.
fn split(binary: &Path) -> Result<(Vec<u8>, Vec<u8>)> {
    let folder = tempfile::tempdir()?;
    let objcopy = |name, options: &str, output| -> Result<Vec<u8>> {
        let step = Step::new(name, &format!("objcopy {options}")).argument(&binary.to_string_lossy());
        step.argument(output).run(folder.path())?;
        Ok(fs::read(folder.path().join(output))?)
    };
    let symbols = objcopy("symbols", "--only-keep-debug", SYMBOLS)?;
    let strip = format!("--strip-all --remove-section=.gnu_debuglink --add-gnu-debuglink={SYMBOLS}");
    Ok((objcopy("strip", &strip, "chronik")?, symbols))
}

/// Returns the target that is shipped, for this machine's processor.
pub fn target() -> String {
    format!("{}-unknown-linux-musl", std::env::consts::ARCH)
}

/// Builds the static binary, and returns its path.
fn static_binary(repo: &Repo) -> Result<PathBuf> {
    let target = target();
    add_target(repo, &target)?;
    let mut build =
        Step::new("static", "cargo rustc --profile dist --locked --package chronik --bin chronik --target")
            .argument(&target)
            .argument("--")
            // This compresses the relocations, which otherwise take 2 MB.
            .argument("-Clink-arg=-Wl,-z,pack-relative-relocs");
    if !exists("musl-gcc") {
        let name = target.replace('-', "_");
        build = build.env(&format!("CC_{name}"), "cc").env(&format!("CFLAGS_{name}"), HEADERS_OF_GLIBC);
    }
    build.run(repo.root())?;
    Ok(repo.target_dir()?.join(target).join("dist/chronik"))
}

fn exists(program: &str) -> bool {
    Command::new(program).arg("--version").output().is_ok_and(|output| output.status.success())
}

/// Makes Rust's standard library for the target available.
fn add_target(repo: &Repo, target: &str) -> Result<()> {
    let rustc = Command::new("rustc")
        .args(["--print", "target-libdir", "--target", target])
        .current_dir(repo.root())
        .output()
        .context("run rustc")?;
    let libraries = PathBuf::from(String::from_utf8_lossy(&rustc.stdout).trim());
    if rustc.status.success() && libraries.is_dir() {
        return Ok(());
    }
    let added = Step::new("target", "rustup target add").argument(target).run(repo.root());
    added.map(drop).with_context(|| {
        format!(
            "Rust's standard library for {target} is missing, and rustup could not add it: install it by hand"
        )
    })
}

/// Checks that an ELF executable is statically linked, that is, has no interpreter.
fn check_static(program: &[u8]) -> Result<()> {
    const INTERPRETER: u32 = 3;
    let field = |at: usize, size: usize| {
        let bytes = program.get(at..at + size)?;
        Some(bytes.iter().rev().fold(0_u64, |value, byte| value << 8 | u64::from(*byte)))
    };
    ensure!(program.starts_with(b"\x7fELF\x02\x01"), "no 64-bit little-endian ELF executable");
    let headers = field(32, 8).zip(field(54, 2)).zip(field(56, 2)).context("cut short")?;
    let ((start, size), count) = headers;
    for at in 0..count {
        let kind = field((start + at * size) as usize, 4).context("cut short")?;
        if kind == u64::from(INTERPRETER) {
            bail!("it is linked dynamically: a static one is needed (target *-linux-musl)");
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::check_static;

    #[test]
    fn a_program_that_needs_others_is_refused() {
        let own = std::fs::read(std::env::current_exe().unwrap()).unwrap();
        let refusal = check_static(&own).err().map(|error| error.to_string());
        assert_eq!(refusal.is_some(), cfg!(not(target_feature = "crt-static")), "{refusal:?}");
        assert!(check_static(b"#!/bin/sh").is_err());
        assert!(check_static(&own[..40]).is_err());
    }
}
