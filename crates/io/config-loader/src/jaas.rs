//! Merges the JAAS file named by `-Djava.security.auth.login.config` into the node's static configuration.

use anyhow::Result;
use chronik_config::{Layers, SecurityConfig, jaas_section_key};
use chronik_net::jvm::JvmOptions;
use chronik_types::SortedMap;

/// Adds the sections of the JAAS file to `file`, the node's static configuration.
///
/// # Errors
/// The JAAS file cannot be read and is needed, because a mechanism has no `sasl.jaas.config`. An unneeded file only
/// causes a warning, since Kafka would not open it.
pub(super) fn add_sections(
    jvm: &JvmOptions,
    file: &mut SortedMap<String, String>,
    warnings: &mut Vec<String>,
) -> Result<()> {
    match jvm.jaas_sections() {
        Ok(sections) => {
            file.extend(sections.into_iter().map(|(name, entry)| (jaas_section_key(&name), entry.to_text())));
        }
        Err(error) if is_needed(file) => return Err(error),
        Err(error) => warnings.push(format!("{error:#}; no listener needs it")),
    }
    Ok(())
}

fn is_needed(file: &SortedMap<String, String>) -> bool {
    let security = SecurityConfig::resolve(&Layers { file, ..Layers::none() });
    let mut with_sasl = security.listeners().filter(|(_, listener)| listener.protocol.has_sasl());
    with_sasl.any(|(_, listener)| {
        listener.sasl.mechanisms.iter().any(|name| !listener.sasl.jaas.contains_key(name))
    })
}
