//! `sasl.kerberos.principal.to.local.rules`: maps a Kerberos principal to a user name (`KerberosShortNamer`).
//!
//! `DEFAULT` maps a principal in the default realm to its first component. `RULE:[n:format](pattern)s/from/to/g/L`
//! applies to principals of `n` components whose formatted name matches the pattern. Everything after `]` is optional.
//! The first rule that applies is used. A principal either maps to the same user as in Kafka or is refused.

use std::sync::Arc;

use super::Name;
use crate::pattern::{Case, Pattern, Replacement};

/// The rules in order.
#[derive(Clone, Debug)]
pub struct NameRules {
    rules: Vec<Option<Rule>>,
    default_realm: Option<String>,
}

/// A rule other than `DEFAULT`.
#[derive(Clone, Debug)]
struct Rule {
    components: usize,
    /// Text with `$0` for the realm, and `$1` and `$2` for the components.
    format: String,
    filter: Option<Pattern>,
    /// The pattern to replace, its replacement, and the most matches to replace.
    substitution: Option<(Pattern, Replacement, usize)>,
    case: Case,
}

impl NameRules {
    /// Parses the rules.
    ///
    /// # Errors
    /// A description of the invalid rule.
    pub fn parse(rules: &[Arc<str>], default_realm: Option<&str>) -> Result<NameRules, String> {
        let parse = |text: &Arc<str>| {
            let rule = (**text != *"DEFAULT").then(|| Rule::parse(text)).transpose();
            rule.map_err(|reason| {
                format!("sasl.kerberos.principal.to.local.rules: Invalid rule: `{text}`: {reason}")
            })
        };
        let rules = rules.iter().map(parse).collect::<Result<_, _>>()?;
        Ok(NameRules { rules, default_realm: default_realm.map(str::to_owned) })
    }

    /// Returns the user name, or `None` if the principal is refused.
    pub fn apply(&self, name: &Name) -> Option<String> {
        let is_simple = |text: &str| !text.contains(['/', '@']);
        let parts: Vec<&str> =
            [&name.realm].into_iter().chain(&name.components).map(String::as_str).collect();
        if !matches!(parts.len(), 2 | 3) || !parts.iter().all(|part| is_simple(part)) {
            return None;
        }
        for rule in &self.rules {
            let user = match rule {
                None if self.default_realm.as_deref() == Some(parts[0]) => parts[1].to_owned(),
                Some(rule) if rule.components == name.components.len() => {
                    let mut user = expand(&rule.format, &parts)?;
                    if !rule.filter.as_ref().map_or(Some(true), |filter| filter.matches(&user))? {
                        continue;
                    }
                    if let Some((from, to, count)) = &rule.substitution {
                        user = from.replace(&user, to, *count)?;
                    }
                    rule.case.apply(user)
                }
                _ => continue,
            };
            return Some(user).filter(|user| is_simple(user) && !user.is_empty());
        }
        None
    }
}

impl Rule {
    fn parse(text: &str) -> Result<Rule, String> {
        const FORM: &str = "expected DEFAULT or RULE:[n:format](pattern)s/from/to/";
        let (head, mut rest) =
            text.strip_prefix("RULE:[").and_then(|rest| rest.split_once(']')).ok_or(FORM)?;
        let (components, format) = head.split_once(':').ok_or(FORM)?;
        let mut filter = None;
        let mut substitution = None;
        if let Some((pattern, after)) = rest.strip_prefix('(').and_then(|rest| rest.split_once(')')) {
            (filter, rest) = (Some(Pattern::new(pattern)?), after);
        }
        if let Some((from, after)) = rest.strip_prefix("s/").and_then(|rest| rest.split_once('/')) {
            let (to, after) = after.split_once('/').ok_or(FORM)?;
            let from = Pattern::new(from)?;
            let to = from.replacement(to, false)?;
            rest = after.strip_prefix('g').unwrap_or(after);
            substitution = Some((from, to, if after.starts_with('g') { usize::MAX } else { 1 }));
        }
        let (case, "") = Case::read(rest.strip_prefix('/').unwrap_or(rest)) else {
            return Err(FORM.to_owned());
        };
        let components = components.parse().map_err(|_| FORM)?;
        Ok(Rule { components, format: format.to_owned(), filter, substitution, case })
    }
}

/// Replaces each `$n` by that part. Returns `None` if there is no such part.
fn expand(format: &str, parts: &[&str]) -> Option<String> {
    let mut pieces = format.split('$');
    let mut text = pieces.next()?.to_owned();
    for piece in pieces {
        let rest = piece.trim_start_matches(|letter: char| letter.is_ascii_digit());
        text.extend([*parts.get(piece[..piece.len() - rest.len()].parse::<usize>().ok()?)?, rest]);
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fixture has what Kafka 4.4.0's `KerberosShortNamer` makes of each name in the default realm `EXAMPLE.TEST`:
    /// `-` if it refuses the name, and `!` if it refuses the rules.
    #[test]
    fn principals_become_the_users_that_kafka_makes() {
        for line in include_str!("../../../tests/fixtures/kerberos/kafka-4.4.0-rules.tsv").lines() {
            let [rules, name, user] = line.split('\t').collect::<Vec<_>>()[..] else { panic!("{line}") };
            let rules =
                NameRules::parse(&rules.split(',').map(Arc::from).collect::<Vec<_>>(), Some("EXAMPLE.TEST"));
            let ours = rules.map(|rules| rules.apply(&Name::parse(name, None).unwrap()));
            assert_eq!(ours.as_ref().map_or("!", |user| user.as_deref().unwrap_or("-")), user, "{line}");
        }
    }

    #[test]
    fn a_component_cannot_pose_as_two() {
        let rules =
            NameRules::parse(&["RULE:[1:$1]s/[^a-z].*//".into(), "DEFAULT".into()], Some("R")).unwrap();
        for name in [r"kafka\/host@R", r"admin\@R@OTHER"] {
            assert_eq!(rules.apply(&Name::parse(name, None).unwrap()), None, "{name}");
        }
    }
}
