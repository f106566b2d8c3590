//! Scales the default memory budgets down to fractions of the container's memory limit (docs/operate/capacity.md).
//!
//! The results become static settings, so DescribeConfigs shows them. What the operator has set is not changed, except
//! that -1 counts as unset.

use chronik_config::{Scope, find};

use crate::Loaded;

const MIB: u64 = 1 << 20;
/// With this much memory, every budget has its usual default.
const AMPLE_BYTES: u64 = 2048 * MIB;

impl Loaded {
    /// Scales the unset budgets down for a memory limit of `limit` bytes. Returns the added settings as `key=value`.
    pub fn fit_memory(&mut self, limit: u64) -> Vec<String> {
        let number = |key: &str| {
            let text = self.file.get(key).map(String::as_str).or_else(|| find(Scope::Broker, key)?.default);
            text.and_then(|text| text.trim().parse::<u64>().ok()).unwrap_or(0)
        };
        // Each budget's key, its usual default, and the smallest value that a valid configuration needs.
        let budgets = [
            ("chronik.services.memory.bytes", 512 * MIB, 16 * MIB),
            ("chronik.tier.read.memory.bytes", 256 * MIB, 16 * MIB),
            ("log.cleaner.dedupe.buffer.size", 128 * MIB, number("log.cleaner.threads").max(8) * 2 * MIB),
            ("queued.max.request.bytes", 256 * MIB, number("socket.request.max.bytes")),
        ];
        let mut made = Vec::new();
        for (key, usual, least) in budgets {
            let bytes = (limit / (AMPLE_BYTES / usual)).max(least);
            if bytes < usual && self.file.get(key).is_none_or(|value| value.trim() == "-1") {
                self.file.insert(key.to_owned(), bytes.to_string());
                made.push(format!("{key}={bytes}"));
            }
        }
        made
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budgets_follow_the_limit_unless_they_are_set() {
        let set = ["chronik.tier.read.memory.bytes=999999999".to_owned()];
        let fitted = |limit| crate::load_settings(Vec::new(), &set).unwrap().fit_memory(limit);
        assert_eq!(fitted(AMPLE_BYTES), [""; 0]);
        let expected = [
            "chronik.services.memory.bytes=134217728",
            "log.cleaner.dedupe.buffer.size=33554432",
            "queued.max.request.bytes=104857600",
        ];
        assert_eq!(fitted(512 * MIB), expected);
        crate::load_settings(Vec::new(), &fitted(MIB)).unwrap();
    }
}
