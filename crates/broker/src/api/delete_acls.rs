//! DeleteAcls (31), versions 1-3: deletes every ACL that matches a filter.
//!
//! v1 adds prefixed patterns (KIP-290), v2 is flexible, v3 adds user resources. The response lists the deleted ACLs and
//! is sent once the controller has committed the change. Without an authorizer every filter gets `SECURITY_DISABLED`.

use chronik_host::controller::outcome;
use chronik_state::acl::{Acl, AclFilter};
use chronik_state::cluster::{CommandError, DeleteAcls};
use chronik_types::acl::Operation;
use chronik_wire::messages::delete_acls_request::DeleteAclsFilter;
use chronik_wire::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use chronik_wire::messages::{DeleteAclsRequest, DeleteAclsResponse};

use super::acls::{Codes, check, filter};
use crate::context::RequestContext;

super::serve!(DeleteAclsRequest => async handle);

async fn handle(context: RequestContext, request: DeleteAclsRequest) -> DeleteAclsResponse {
    let count = request.filters.len();
    let all = |refused: CommandError| vec![Err(refused); count];
    let results = match check(&context, Operation::Alter) {
        Err(refused) => all(refused),
        Ok(()) => {
            let command = DeleteAcls { filters: request.filters.iter().map(wanted).collect() };
            context
                .cluster()
                .ask_and_await_brokers(command)
                .await
                .unwrap_or_else(|code| all(CommandError::code(code)))
        }
    };
    let results = results.iter().map(|result| {
        let (code, message) = outcome(result);
        let gone = result.iter().flatten().map(gone);
        DeleteAclsFilterResult { error_code: code, error_message: message, matching_acls: gone.collect() }
    });
    DeleteAclsResponse { filter_results: results.collect(), ..Default::default() }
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
