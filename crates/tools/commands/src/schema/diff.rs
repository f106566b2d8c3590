//! `chronik schema diff`.

use anyhow::{Context, Result};
use chronik_admin::schemas::{Comparison, differences, escape, pretty};
use chronik_schema::Json;

use super::{Target, document};
use crate::Printer;

#[derive(clap::Args)]
pub struct Arguments {
    /// The subject
    subject: String,
    /// The older version [default: the one before the newer]
    #[arg(long, value_name = "VERSION")]
    from: Option<String>,
    /// The newer version
    #[arg(long, value_name = "VERSION", default_value = "latest")]
    to: String,
}

pub fn run(arguments: &Arguments, target: &Target, printer: &mut Printer) -> Result<()> {
    let mut registry = target.open()?;
    let subject = &arguments.subject;
    let new = registry.version(subject, &arguments.to)?;
    let from = match arguments.from.clone() {
        Some(from) => from,
        None => {
            let all = registry.get(&format!("/subjects/{}/versions", escape(&new.subject)))?;
            let earlier = all
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(Json::as_i64)
                .filter(|number| *number < new.version);
            earlier
                .max()
                .with_context(|| format!("{subject} has no version before {}", new.version))?
                .to_string()
        }
    };
    let old = registry.version(subject, &from)?;
    let [old_text, new_text] = [&old, &new].map(|stored| pretty(stored.content.format, &stored.content.text));
    let lines = differences(&old_text, &new_text).into_iter().map(|(mark, line)| format!("{mark} {line}"));
    let before = registry.parse(&old.subject, &old.content)?;
    let after = registry.parse(&new.subject, &new.content)?;
    let comparison = Comparison::new(&before, &after);
    if printer.is_json() {
        let versions =
            [("from", old.version.into()), ("to", new.version.into()), ("lines", Json::array(lines))];
        let verdicts = [
            ("backward", Json::array(comparison.backward)),
            ("forward", Json::array(comparison.forward)),
            ("warnings", Json::array(comparison.warnings)),
        ];
        return document(printer, &Json::object(versions.into_iter().chain(verdicts)));
    }
    printer.line(format!(
        "--- version {} (id {})\n+++ version {} (id {})",
        old.version, old.id, new.version, new.id
    ))?;
    lines.into_iter().try_for_each(|line| printer.line(line))?;
    comparison.lines(old.version, new.version).into_iter().try_for_each(|line| printer.line(line))
}
