//! The leader's side of share groups (KIP-932).

#[allow(dead_code)]
mod dead_letters;
