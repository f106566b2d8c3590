//! `chronik config explain` and `reference`: print the documentation of one config key, or of all keys.

use anyhow::{Result, bail};
use chronik_admin::view::{Cell, View};
use chronik_config::{Key, Scope, Support, keys, nearest, reference_page, valid_values};

use crate::Printer;

#[derive(clap::Args)]
pub struct Arguments {
    /// The key, or a part of its name to list all keys that contain it
    key: String,
}

#[derive(clap::Args)]
pub struct Reference {}

const SCOPES: [Scope; 4] = [Scope::Broker, Scope::Topic, Scope::Group, Scope::ClientMetrics];

/// Runs `chronik config explain`.
///
/// # Errors
/// No key matches.
pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let wanted = arguments.key.trim().to_lowercase();
    let documented = || SCOPES.into_iter().flat_map(keys).filter(|key| !key.internal);
    let mut found: Vec<&Key> = documented().filter(|key| key.name == wanted).collect();
    let is_part = found.is_empty();
    if is_part {
        found = documented().filter(|key| key.name.contains(&wanted)).collect();
    }
    if found.is_empty() {
        let like = SCOPES.into_iter().find_map(|scope| nearest(scope, &wanted));
        bail!(
            "there is no key {wanted}{}",
            like.map_or_else(String::new, |like| format!("; did you mean {like}?"))
        );
    }
    if is_part || printer.is_json() {
        return printer.view(&view_of(&found));
    }
    for (at, key) in found.into_iter().enumerate() {
        if at > 0 {
            printer.line("")?;
        }
        print(key, printer)?;
    }
    Ok(())
}

pub fn reference(_: &Reference, printer: &mut Printer) -> Result<()> {
    if printer.is_json() {
        return printer.view(&view_of(&SCOPES.into_iter().flat_map(keys).collect::<Vec<_>>()));
    }
    printer.bytes(reference_page().as_bytes())
}

fn view_of<'a>(keys: &'a [&'a Key]) -> View<'a, &'a Key> {
    View::of(keys)
        .field("name", "Key", Cell::Code, |key| key.name)
        .field("scope", "Scope", Cell::Text, |key| key.scope.word())
        .field("default", "Default", Cell::Code, |key| key.default)
        .json("type", |key| key.kind.name().to_lowercase())
        .json("valid", |key| valid_values(key.valid))
        .json("dynamic", |key| key.is_dynamic())
        .json("update_mode", |key| key.update.name())
        .json("internal", |key| key.internal)
        .json("acts", |key| key.support == Support::Acts)
        .json("doc", |key| key.doc)
}

fn print(key: &Key, printer: &mut Printer) -> Result<()> {
    printer.line(format!("{} ({} key)", key.name, key.scope.word()))?;
    printer.line(format!("  {}", key.doc))?;
    printer.line(format!("  type     {}", key.kind.name().to_lowercase()))?;
    printer.line(format!("  default  {}", key.default.filter(|text| !text.is_empty()).unwrap_or("none")))?;
    let valid = valid_values(key.valid);
    if !valid.is_empty() {
        printer.line(format!("  values   {valid}"))?;
    }
    let how = match (key.scope, key.is_dynamic()) {
        (Scope::Broker, true) => "while the node runs: `chronik config set`",
        (Scope::Broker, false) => "with a restart",
        (Scope::Topic, _) => "at any time: `chronik topic alter`",
        _ => "at any time: `kafka-configs.sh`",
    };
    printer.line(format!("  changes  {how}"))?;
    match key.support {
        Support::Acts => Ok(()),
        Support::NoMeaning(why) => printer.line(format!("  here     ignored: {why}")),
        Support::NotYet(what) => printer.line(format!("  here     no effect: {what}: not built yet")),
        Support::Refused(what) => printer.line(format!("  here     refused: it needs {what}")),
    }
}
