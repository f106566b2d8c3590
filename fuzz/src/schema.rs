//! Fuzzes the texts of schemas. Nothing may panic, and a stored text must parse again.
//!
//! The first byte picks the format. Two texts follow, with a zero byte between them.

use chronik_schema::{Checks, Format, Policy, Rendering, Schema};

pub(crate) fn run(bytes: &[u8]) {
    let Some((&choice, texts)) = bytes.split_first() else { return };
    let format = Format::ALL[usize::from(choice) % Format::ALL.len()];
    let texts = String::from_utf8_lossy(texts);
    let (first, second) = texts.split_once('\0').unwrap_or((&texts, &texts));
    let Ok(new) = Schema::parse(format, first, &[], Checks::New) else { return };
    let stored = Schema::parse(format, &new.text(), &[], Checks::Stored).expect("a stored text parses");
    let _ = new.normalized();
    for rendering in [Rendering::Resolved, Rendering::Serialized, Rendering::IgnoreExtensions] {
        let _ = new.render(rendering);
    }
    let tags = new.tags();
    let _ = (new.with_tags(&tags, &[]), new.with_tags(&[], &tags));
    let old = Schema::parse(format, second, &[], Checks::Stored).unwrap_or(stored);
    let _ = (new.incompatibilities(&old, Policy::Strict), old.incompatibilities(&new, Policy::Lenient));
    let _ = (new.hazards(&old), new.is_equivalent(&old));
}
