//! Generates the catalog's records from their descriptions.

fn main() {
    chronik_codegen::records("records.txt", chronik_codegen::Options::default());
}
