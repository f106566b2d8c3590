//! Keeps the default compatibility level of the registry that is being taken over.
//!
//! That level is in the other registry's configuration file, and would be lost when that registry is shut down. So
//! every broker asks the other registry's leader for the level, and appends it to the topic. This is the only record
//! written while another registry leads. The record is harmless to that registry, which reads it as the config of an
//! unused subject.

use chronik_registry::api::Response;
use chronik_registry::model::Level;
use chronik_registry::{Code, Error, Record};
use chronik_schema::Json;

use super::write::batch_of;
use super::{PARTITION, Registry, TIMEOUT};

impl Registry {
    /// Fetches the other registry's default level with `get`, which takes a URL, and stores it if necessary. Returns
    /// false if no other registry leads, or the level cannot be stored at the moment.
    ///
    /// # Errors
    /// That leader is not among the configured ones or reports no level, or the topic cannot be read or written.
    pub async fn keep_foreign_level<F>(&self, get: impl FnOnce(String) -> F) -> Result<bool, Error>
    where
        F: Future<Output = Result<Response, Error>>,
    {
        let Some(leader) = self.foreign_leader().await? else { return Ok(false) };
        if self.mirror().is_some() {
            return Ok(false);
        }
        self.check_named(&leader)?;
        let Some(target) = self.catch_up().await?.state.default_level_target() else { return Ok(true) };
        let level = level_in(&get(leader + target).await?)?;
        let snapshot = self.catch_up().await?;
        let Some(topic) = snapshot.topic else { return Ok(false) };
        // If a config was set meanwhile, the answer may be that config's level rather than the default.
        if snapshot.state.default_level_target() != Some(target) {
            return Ok(false);
        }
        if let Some(own) = self.settings(None).level.filter(|own| *own != level) {
            tracing::warn!(
                own = own.name(),
                other = level.name(),
                "chronik.registry.compatibility.level differs from the default level of the registry that leads"
            );
        }
        if level == snapshot.state.kept_level().unwrap_or_default() {
            return Ok(true);
        }
        let batch = batch_of(&[Record::kept_level(level)], self.cluster.env.now()).build();
        let offset = self.client.append(topic, PARTITION, batch, TIMEOUT).await;
        let offset = offset
            .map_err(|error| Code::Store.with(format!("The level cannot be stored: {}.", error.code())))?;
        tracing::info!(level = level.name(), "copied the default compatibility level of the other registry");
        self.reached(topic, offset.next()).await.map(|_| true)
    }
}

fn level_in(response: &Response) -> Result<Level, Error> {
    let answer = Json::parse(&response.body).unwrap_or_default();
    let name = answer.get("compatibilityLevel").and_then(Json::as_str);
    Level::parse(name.ok_or_else(|| {
        Code::Forwarding.with(format!("Its answer has the status {}, and no level.", response.status))
    })?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_without_a_known_level_is_not_taken_for_the_default() {
        for (status, body, expected) in [
            (200, r#"{"compatibilityLevel":"FULL_TRANSITIVE"}"#, Ok(Level::FullTransitive)),
            (200, r#"{"compatibilityLevel":"NONE"}"#, Ok(Level::None)),
            (200, r#"{"compatibilityLevel":"SIDEWAYS"}"#, Err(Code::InvalidLevel)),
            (401, r#"{"error_code":401}"#, Err(Code::Forwarding)),
            (502, "<html>", Err(Code::Forwarding)),
        ] {
            let level = level_in(&Response { status, body: body.to_owned() });
            assert_eq!(level.map_err(|error| error.code), expected, "{body}");
        }
    }
}
