//! CreateAcls (30), versions 1-3.
//!
//! v1 adds prefixed patterns (KIP-290), v2 is flexible, v3 adds user resources. The controller accepts or rejects each
//! entry separately, and the response is sent after the commit. Without an authorizer every entry gets
//! `SECURITY_DISABLED`.

use chronik_broker_core::controller::outcome;
use chronik_metadata::cluster::{CommandError, CreateAcls, Seed};
use chronik_wire::messages::create_acls_request::AclCreation;
use chronik_wire::messages::create_acls_response::AclCreationResult;

use super::acls::{Codes, alter, entry};
use crate::context::RequestContext;

super::serve!(CreateAclsRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    let acls: Vec<_> = request.creations.iter().map(wanted).collect();
    let command = || CreateAcls { acls, seed: Seed(context.cluster().env.random()) };
    let results = alter(&context, request.creations.len(), command).await;
    let results = results.iter().map(|result| {
        let (error_code, error_message) = outcome(result);
        AclCreationResult { error_code, error_message }
    });
    Response { results: results.collect(), ..Default::default() }
}

fn wanted(creation: &AclCreation) -> Result<chronik_metadata::acl::Acl, CommandError> {
    let codes = Codes {
        resource: creation.resource_type,
        pattern: creation.resource_pattern_type,
        operation: creation.operation,
        permission: creation.permission_type,
    };
    entry(&codes, [&creation.resource_name, &creation.principal, &creation.host])
}
