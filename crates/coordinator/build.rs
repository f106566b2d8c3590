//! Generates the coordinators' records from their descriptions.

use chronik_codegen::Options;

fn main() {
    for file in [
        "records/groups.txt",
        "records/transactions.txt",
        "records/share_state.txt",
        "records/streams_groups.txt",
        "records/consumer_protocol.txt",
    ] {
        chronik_codegen::records(file, Options { ordered: true, ..Options::default() });
    }
}
