//! Makes every package of the workspace resolve third-party crates with the same features, so that each library is
//! compiled once however cargo is called. The crate has no code: see its `Cargo.toml`.
