//! `ssl.principal.mapping.rules`: maps a certificate's distinguished name to a principal name (KIP-371,
//! `SslPrincipalMapper`).
//!
//! `DEFAULT` keeps the whole name. `RULE:pattern/replacement/`, optionally followed by `L` or `U`, applies if the
//! pattern matches the whole name. The first rule that applies is used; if none does, the client is rejected.
//!
//! Patterns and replacements have Java's syntax. A name either maps to the same principal as in Kafka or is rejected.

use crate::pattern::{Case, Pattern, Replacement};

/// The rules in order.
#[derive(Clone, Debug)]
pub struct MappingRules(Vec<Rule>);

#[derive(Clone, Debug)]
enum Rule {
    Default,
    Replace(Pattern, Replacement, Case),
}

impl MappingRules {
    /// Parses the rules.
    ///
    /// # Errors
    /// A human-readable description of the invalid rule.
    pub fn parse(text: &str) -> Result<MappingRules, String> {
        let is_separator = |letter: char| letter == ',' || letter.is_whitespace();
        let mut rules = Vec::new();
        let mut rest = text.trim_start_matches(is_separator);
        while !rest.is_empty() {
            let (rule, after) = next(rest).map_err(|reason| format!("Invalid rule: `{rest}`: {reason}"))?;
            if !after.trim_start().is_empty() && !after.trim_start().starts_with(',') {
                return Err(format!("Invalid rule: `{rest}`: a comma must follow it"));
            }
            rules.push(rule);
            rest = after.trim_start_matches(is_separator);
        }
        Ok(MappingRules(rules))
    }

    /// Maps a distinguished name to a principal name. Returns `None` if no rule applies, or if a rule might match this
    /// name differently than in Java.
    pub fn apply(&self, name: &str) -> Option<String> {
        for rule in &self.0 {
            match rule {
                Rule::Default => return Some(name.to_owned()),
                Rule::Replace(pattern, replacement, case) => {
                    if pattern.matches(name)? {
                        return Some(case.apply(pattern.replace(name, replacement, usize::MAX)?));
                    }
                }
            }
        }
        None
    }
}

fn next(text: &str) -> Result<(Rule, &str), String> {
    const FORM: &str = "expected DEFAULT or RULE:pattern/replacement/";
    if let Some(rest) = text.strip_prefix("DEFAULT") {
        return Ok((Rule::Default, rest));
    }
    let (pattern, rest) = text.strip_prefix("RULE:").and_then(until_slash).ok_or(FORM)?;
    let (replacement, rest) = until_slash(rest).ok_or(FORM)?;
    let (case, rest) = Case::read(rest);
    let pattern = Pattern::new(pattern)?;
    // Kafka treats one reference to a nonexistent group as literal text.
    let replacement = pattern.replacement(replacement, true)?;
    Ok((Rule::Replace(pattern, replacement, case), rest))
}

/// The text before and after the next slash that is not escaped.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    let at = text.find(|letter| {
        let is_end = letter == '/' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        is_end
    })?;
    Some((&text[..at], &text[at + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_rule_that_matches_the_whole_name_counts() {
        let text = "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/, RULE:^CN=(.*?),OU=(.*?),O=(.*?),L=(.*?),ST=(.*?),C=(.*?)$/$1@$2/L, \
                    RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1x/U, DEFAULT";
        let rules = MappingRules::parse(text).unwrap();
        let apply = |name: &str| rules.apply(name).unwrap();
        assert_eq!(apply("CN=kafka,OU=ServiceUsers,O=Unknown,L=Unknown,ST=Unknown,C=Unknown"), "kafka");
        assert_eq!(apply("CN=Admin,OU=Admins,O=Unknown,L=Unknown,ST=Unknown,C=Unknown"), "admin@admins");
        assert_eq!(apply("O=x,CN=node1"), "NODE1X");
        assert_eq!(apply("O=x"), "O=x");
        assert_eq!(MappingRules::parse("RULE:a/b/").unwrap().apply("aa"), None);
        assert_eq!(MappingRules::parse(r"RULE:a\/b/c\/d/").unwrap().apply("a/b").unwrap(), "c/d");
    }

    /// The fixture has what Kafka 4.4.0's `SslPrincipalMapper` makes of each name, or `-` if no rule applies.
    #[test]
    fn names_become_the_principals_that_kafka_makes() {
        for line in include_str!("../../tests/fixtures/kafka-4.4.0-mapping.tsv").lines() {
            let [rules, name, principal] = line.split('\t').collect::<Vec<_>>()[..] else { panic!("{line}") };
            let ours = MappingRules::parse(rules).unwrap().apply(name);
            assert_eq!(ours.as_deref().unwrap_or("-"), principal, "{line}");
        }
    }

    #[test]
    fn what_would_mean_something_else_is_refused() {
        for pattern in
            ["a++a", "(?!a).*", "(?>a)", r"(a)\1", r"\bx", "(a*)*", "(?i)\u{e4}", "(?x)a b", "[a&&b]"]
        {
            assert!(MappingRules::parse(&format!("RULE:{pattern}/x/")).is_err(), "{pattern}");
        }
        let rules = MappingRules::parse("RULE:(?i)CN=(kafka)$/$1/L,DEFAULT").unwrap();
        assert_eq!(rules.apply("CN=KAFKA").unwrap(), "kafka");
        assert_eq!((rules.apply("CN=\u{212a}afka"), rules.apply("CN=kafka\n")), (None, None));
    }

    #[test]
    fn an_invalid_rule_is_refused() {
        for text in ["default", "RULE:a", "RULE:a/b", "RULE:(/b/", "DEFAULT DEFAULT", "RULE:a/b/X"] {
            assert!(MappingRules::parse(text).is_err(), "{text}");
        }
    }
}
