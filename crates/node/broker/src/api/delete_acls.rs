//! DeleteAcls (31), versions 1-3: deletes every ACL that matches a filter.
//!
//! v1 adds prefixed patterns (KIP-290), v2 is flexible, v3 adds user resources. The response lists the deleted ACLs and
//! is sent once the controller has committed the change. Without an authorizer every filter gets `SECURITY_DISABLED`.

use chronik_broker_core::controller::outcome;
use chronik_metadata::acl::{Acl, AclFilter};
use chronik_metadata::cluster::{CommandError, DeleteAcls};
use chronik_wire::messages::delete_acls_request::DeleteAclsFilter;
use chronik_wire::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};

use super::acls::{Codes, alter, filter};
use crate::context::RequestContext;

super::serve!(DeleteAclsRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    let command = || DeleteAcls { filters: request.filters.iter().map(wanted).collect() };
    let results = alter(&context, request.filters.len(), command).await;
    let results = results.iter().map(|result| {
        let (error_code, error_message) = outcome(result);
        let gone = result.iter().flatten().map(gone);
        DeleteAclsFilterResult { error_code, error_message, matching_acls: gone.collect() }
    });
    Response { filter_results: results.collect(), ..Default::default() }
}

fn wanted(wanted: &DeleteAclsFilter) -> Result<AclFilter, CommandError> {
    let codes = Codes {
        resource: wanted.resource_type_filter,
        pattern: wanted.pattern_type_filter,
        operation: wanted.operation,
        permission: wanted.permission_type,
    };
    let texts = [&wanted.resource_name_filter, &wanted.principal_filter, &wanted.host_filter];
    filter(&codes, texts.map(Option::as_ref))
}

fn gone(acl: &Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl {
        error_message: None,
        resource_type: acl.resource.code(),
        resource_name: acl.name.clone(),
        pattern_type: acl.pattern.code(),
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
        ..Default::default()
    }
}
