//! The rules of a data contract. Clients run them; the registry checks their form and stores them.

use chronik_types::{SortedMap, SortedSet};
use md5::{Digest, Md5};

use super::fields::{Fields, Object};
use crate::error::{Code, Error};

const MIGRATION_MODES: [&str; 3] = ["UPGRADE", "DOWNGRADE", "UPDOWN"];
const RECORD_MODES: [&str; 3] = ["WRITE", "READ", "WRITEREAD"];
/// The member of each phase, and the modes that its rules may have.
const PHASES: [(&str, [&str; 3]); 3] =
    [("migrationRules", MIGRATION_MODES), ("domainRules", RECORD_MODES), ("encodingRules", RECORD_MODES)];
const NAME_CHARS_MAX: usize = 64;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuleSet {
    /// The rules of each of [`PHASES`].
    phases: [Vec<Rule>; 3],
    enable_at: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Rule {
    name: Option<String>,
    doc: Option<String>,
    kind: Option<&'static str>,
    mode: Option<&'static str>,
    /// The rule's `type`, such as `CEL` or `ENCRYPT`.
    executor: Option<String>,
    tags: SortedSet<String>,
    params: SortedMap<String, String>,
    expr: Option<String>,
    on_success: Option<String>,
    on_failure: Option<String>,
    is_disabled: bool,
}

impl RuleSet {
    pub(crate) fn read(fields: Fields<'_>) -> Result<RuleSet, Error> {
        let [migration, domain, encoding] = PHASES.map(|(name, _)| fields.objects(name, Rule::read));
        Ok(RuleSet { phases: [migration?, domain?, encoding?], enable_at: fields.text("enableAt")? })
    }

    pub(crate) fn to_json(&self) -> Object {
        let mut object = Object::default();
        for ((name, _), rules) in PHASES.iter().zip(&self.phases) {
            object = object.with_all(name, rules.iter().map(Rule::to_json));
        }
        object.with("enableAt", self.enable_at.as_deref())
    }

    pub(super) fn digest(&self, md5: &mut Md5) {
        md5.update([1]);
        self.phases.iter().flatten().for_each(|rule| rule.digest(md5));
        md5.update(self.enable_at.as_deref().unwrap_or_default());
    }

    /// Checks the form of a rule set that is to be stored.
    pub(crate) fn check(&self) -> Result<(), Error> {
        for ((phase, modes), rules) in PHASES.iter().zip(&self.phases) {
            let mut names = SortedSet::new();
            for rule in rules {
                let name = rule.name.as_deref().unwrap_or_default();
                let problem =
                    if names.insert(name) { rule.problem(modes) } else { Some("appears twice".to_owned()) };
                if let Some(problem) = problem {
                    return Err(Code::InvalidRuleSet.with(format!("The rule '{name}' in {phase} {problem}.")));
                }
            }
        }
        Ok(())
    }

    /// Appends the rules of `later`, which replace those of the same name.
    pub(crate) fn merged(mut self, later: RuleSet) -> RuleSet {
        for (rules, later) in self.phases.iter_mut().zip(later.phases) {
            let replaced: SortedSet<_> = later.iter().map(|rule| rule.name.as_deref()).collect();
            rules.retain(|rule| !replaced.contains(&rule.name.as_deref()));
            rules.extend(later);
        }
        RuleSet { enable_at: later.enable_at.or(self.enable_at), ..self }
    }

    pub(crate) fn remove(&mut self, names: &SortedSet<String>) {
        for rules in &mut self.phases {
            rules.retain(|rule| rule.name.as_ref().is_none_or(|name| !names.contains(name)));
        }
    }

    /// Returns whether a rule has this `type`.
    pub(crate) fn has_type(&self, executor: &str) -> bool {
        self.phases.iter().flatten().any(|rule| rule.executor.as_deref() == Some(executor))
    }

    /// Returns whether clients transform the serialized payload, so that it no longer matches the schema.
    pub(crate) fn encodes_payloads(&self) -> bool {
        self.phases[2].iter().any(|rule| !rule.is_disabled)
    }
}

impl Rule {
    fn read(fields: Fields<'_>) -> Result<Rule, Error> {
        Ok(Rule {
            name: fields.text("name")?,
            doc: fields.text("doc")?,
            kind: fields.choice("kind", &["TRANSFORM", "CONDITION"])?,
            mode: fields.choice("mode", [MIGRATION_MODES, RECORD_MODES].as_flattened())?,
            executor: fields.text("type")?,
            tags: fields.set("tags")?,
            params: fields.map("params")?,
            expr: fields.text("expr")?,
            on_success: fields.text("onSuccess")?,
            on_failure: fields.text("onFailure")?,
            is_disabled: fields.flag("disabled")?.unwrap_or(false),
        })
    }

    fn to_json(&self) -> Object {
        Object::default()
            .with("name", self.name.as_deref())
            .with("doc", self.doc.as_deref())
            .with("kind", self.kind)
            .with("mode", self.mode)
            .with("type", self.executor.as_deref())
            .with_all("tags", self.tags.iter().cloned())
            .with_map("params", &self.params, |value| value.clone().into())
            .with("expr", self.expr.as_deref())
            .with("onSuccess", self.on_success.as_deref())
            .with("onFailure", self.on_failure.as_deref())
            .with("disabled", self.is_disabled)
    }

    fn digest(&self, md5: &mut Md5) {
        let head =
            [self.name.as_deref(), self.doc.as_deref(), self.kind, self.mode, self.executor.as_deref()];
        head.into_iter().flatten().for_each(|text| md5.update(text));
        let params = self.params.iter().flat_map(|(name, value)| [name, value]);
        let tail = [&self.expr, &self.on_success, &self.on_failure].into_iter().flatten();
        self.tags.iter().chain(params).chain(tail).for_each(|text| md5.update(text));
        if self.is_disabled {
            md5.update([1]);
        }
    }

    fn problem(&self, modes: &[&str; 3]) -> Option<String> {
        let name = self.name.as_deref().unwrap_or_default();
        let is_name = name.starts_with(|first: char| first.is_alphabetic() || first == '_')
            && name.chars().all(|char| char.is_alphanumeric() || char == '_' || char == '-')
            && name.chars().count() <= NAME_CHARS_MAX;
        let has_two_actions =
            [&self.on_success, &self.on_failure].into_iter().flatten().any(|on| on.contains(','));
        if !is_name {
            Some(
                "needs a name of up to 64 letters, digits, '_' and '-' that begins with a letter or '_'"
                    .into(),
            )
        } else if self.executor.as_deref().is_none_or(str::is_empty) {
            Some("has no type".into())
        } else if self.mode.is_some_and(|mode| !modes.contains(&mode)) {
            Some(format!("must have one of the modes {}", modes.join(", ")))
        } else if has_two_actions && self.mode.is_some_and(|mode| mode != modes[2]) {
            Some(format!("has two actions, which needs the mode {}", modes[2]))
        } else {
            None
        }
    }
}
