//! Generates the records from their descriptions.

use chronik_codegen::{Options, records};

fn main() {
    for name in
        ["consumer_protocol", "groups", "quorum", "share_state", "streams_groups", "tier", "transactions"]
    {
        let ordered = name.ends_with("groups");
        records(&format!("records/{name}.txt"), Options { ordered, ..Options::default() });
    }
}
