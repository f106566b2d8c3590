//! The file that `chronik apply` reads, in YAML or JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail};
use chronik_admin::text::acl::{Resource, User as Principal, operation};
use chronik_admin::text::setting;
use chronik_state::acl::Acl;
use chronik_types::Network;
use serde::Deserialize;
use yaml_serde::Value;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Declared {
    pub topics: Vec<Topic>,
    pub users: Vec<User>,
    pub acls: Vec<Rule>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Topic {
    pub name: String,
    pub partitions: Option<i32>,
    pub replication_factor: Option<i16>,
    #[serde(default)]
    config: BTreeMap<String, Value>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct User {
    pub name: String,
    /// Relative to the file that names it.
    pub password_file: PathBuf,
}

/// The arguments of `chronik acl add`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rule {
    user: String,
    operations: Vec<String>,
    resource: String,
    #[serde(default)]
    deny: bool,
    from: Option<String>,
}

impl Declared {
    pub fn read(path: &Path) -> Result<Declared> {
        let text = std::fs::read_to_string(path).with_context(|| format!("read {}", path.display()))?;
        let mut declared: Declared =
            yaml_serde::from_str(&text).with_context(|| path.display().to_string())?;
        let mut seen = BTreeSet::new();
        let topics = declared.topics.iter().map(|topic| ("topic", &topic.name));
        let mut all = topics.chain(declared.users.iter().map(|user| ("user", &user.name)));
        if let Some((kind, name)) = all.find(|entry| !seen.insert(*entry)) {
            bail!("{}: {kind} {name} is declared twice", path.display());
        }
        for user in &mut declared.users {
            user.password_file = path.with_file_name("").join(&user.password_file);
        }
        Ok(declared)
    }
}

impl Topic {
    /// Returns the settings as brokers take them.
    pub fn settings(&self) -> Result<Vec<(String, String)>> {
        let one = |(key, value): (&String, &Value)| {
            let value = match value {
                Value::String(text) => text.clone(),
                Value::Number(number) => number.to_string(),
                Value::Bool(flag) => flag.to_string(),
                _ => bail!("topic {}: {key} must be a text, a number, true or false", self.name),
            };
            setting(&format!("{key}={value}")).map_err(|error| anyhow!("topic {}: {error}", self.name))
        };
        self.config.iter().map(one).collect()
    }
}

impl Rule {
    pub fn acls(&self) -> Result<Vec<Acl>> {
        let parse = || -> Result<Vec<Acl>, String> {
            let user = self.user.parse::<Principal>()?;
            let resource = self.resource.parse::<Resource>()?;
            let from = self
                .from
                .as_deref()
                .map(str::parse::<Network>)
                .transpose()
                .map_err(|error| error.to_string())?;
            let acl = |word: &String| Ok(resource.acl(&user, operation(word)?, self.deny, from));
            self.operations.iter().map(acl).collect()
        };
        parse().map_err(|error| anyhow!("the ACL of {} for {}: {error}", self.user, self.resource))
    }
}
