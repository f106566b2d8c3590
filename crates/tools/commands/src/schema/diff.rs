//! `chronik schema diff`.

use anyhow::{Context, Result};
use chronik_admin::schemas::{Comparison, Registry, Stored, differences, escape, listing, pretty};
use chronik_admin::text::format_error;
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
    let mut lines = marked(&listing(&old.content), &listing(&new.content));
    // The user may lack the right to read a referenced subject. The lines above are known even then.
    let comparison = compare(&mut registry, &old, &new).map(|(comparison, of_references)| {
        lines.extend(of_references);
        comparison
    });
    if printer.is_json() {
        let versions =
            [("from", old.version.into()), ("to", new.version.into()), ("lines", Json::array(lines))];
        let found = match comparison {
            Ok(known) => [known.backward, known.forward, known.warnings].map(Json::array),
            Err(_) => [Json::Null, Json::Null, Json::Null],
        };
        let verdicts = ["backward", "forward", "warnings"].into_iter().zip(found);
        return document(printer, &Json::object(versions.into_iter().chain(verdicts)));
    }
    printer.line(format!(
        "--- version {} (id {})\n+++ version {} (id {})",
        old.version, old.id, new.version, new.id
    ))?;
    lines.extend(match comparison {
        Ok(known) => known.lines(old.version, new.version),
        Err(error) => vec![format!("backward and forward: unknown: {}", format_error(&error))],
    });
    lines.into_iter().try_for_each(|line| printer.line(line))
}

fn marked(old: &str, new: &str) -> Vec<String> {
    differences(old, new).into_iter().map(|(mark, line)| format!("{mark} {line}")).collect()
}

/// Returns who can read what, and the differences within the schemas that both versions refer to.
fn compare(registry: &mut Registry, old: &Stored, new: &Stored) -> Result<(Comparison, Vec<String>)> {
    let earlier = registry.referenced(&old.subject, &old.content)?;
    let mut lines = Vec::new();
    for (name, text) in registry.referenced(&new.subject, &new.content)? {
        if let Some((_, before)) = earlier.iter().find(|(other, before)| *other == name && *before != text) {
            lines.push(format!("  in the reference {name}:"));
            lines.extend(marked(&pretty(old.content.format, before), &pretty(new.content.format, &text)));
        }
    }
    let before = registry.parse(&old.subject, &old.content)?;
    let after = registry.parse(&new.subject, &new.content)?;
    Ok((Comparison::new(&before, &after), lines))
}
