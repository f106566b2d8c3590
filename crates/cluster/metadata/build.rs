//! Generates the metadata records from their descriptions.

use chronik_codegen::Options;

fn main() {
    chronik_codegen::records(
        "records",
        Options { keep_unknown_tags: true, json: true, ..Options::default() },
    );
}
