//! Generates the messages from their descriptions, one file for each API.

fn main() {
    chronik_codegen::messages("messages");
}
