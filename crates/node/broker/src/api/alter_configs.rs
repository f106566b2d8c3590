//! AlterConfigs (33), versions 0-2: the legacy API that replaces a resource's whole configuration.
//!
//! v2 is flexible. Keys missing from the request revert to their defaults, except those that no client can read (stored
//! state and a mirror's login). If reverting a key would do harm, the resource gets `INVALID_CONFIG` and is not
//! changed. Unlike IncrementalAlterConfigs, this API cannot change log levels.

use chronik_broker_core::controller::outcome;
use chronik_config::Grant;
use chronik_metadata::cluster::{ConfigValue, ReplaceConfigs};
use chronik_wire::messages::alter_configs_response::AlterConfigsResourceResponse;

use super::configs::{alter, authorize_dead_letters};
use crate::context::RequestContext;

super::serve!(AlterConfigsRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    let resources = &request.resources;
    let names: Vec<(i8, &str)> =
        resources.iter().map(|wanted| (wanted.resource_type, &*wanted.resource_name)).collect();
    let validate_only = request.validate_only;
    let principal = context.asker();
    let whole = |at: usize| {
        let (kind, name) = names[at];
        let configs = resources[at].configs.iter();
        let set = configs.clone().map(|config| (&*config.name, config.value.as_deref()));
        super::configs::authorize_mirrors(&context, kind, set.clone().map(|(key, _)| key))?;
        super::configs::authorize_target(&context, kind, name, set.clone())?;
        authorize_dead_letters(&context, kind, name, set.clone())?;
        let mut grants = super::grants::of_change(&context, kind, name, set)?;
        grants.retain(|(_, value)| value.is_some());
        Ok(configs.map(|config| (config.name.clone(), config.value.clone())).chain(grants).collect())
    };
    let has_grant =
        |values: &Vec<ConfigValue>| !validate_only && values.iter().any(|(key, _)| Grant::is_key(key));
    let results = alter(&context, &names, whole, has_grant, |resources| ReplaceConfigs {
        principal,
        resources,
        validate_only,
    })
    .await;
    let responses = resources.iter().zip(&results).map(|(wanted, result)| {
        let (error_code, error_message) = outcome(result);
        AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type: wanted.resource_type,
            resource_name: wanted.resource_name.clone(),
        }
    });
    Response { responses: responses.collect(), ..Default::default() }
}
