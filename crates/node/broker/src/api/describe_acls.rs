//! DescribeAcls (29), versions 1-3: lists the ACLs that match a filter.
//!
//! v1 adds prefixed patterns (KIP-290), v2 is flexible, v3 adds user resources. Entries are grouped by resource
//! pattern. Without an authorizer the response is `SECURITY_DISABLED`.

use chronik_metadata::acl::Acl;
use chronik_metadata::cluster::CommandError;
use chronik_types::SortedMap;
use chronik_types::acl::Operation;
use chronik_wire::messages::describe_acls_response::{AclDescription, DescribeAclsResource};

use super::acls::{Codes, check, filter};
use crate::context::RequestContext;

super::serve!(DescribeAclsRequest => handle, else error_code, error_message);

fn handle(context: &RequestContext, request: Request) -> Result<Response, CommandError> {
    check(context, Operation::Describe)?;
    let codes = Codes {
        resource: request.resource_type_filter,
        pattern: request.pattern_type_filter,
        operation: request.operation,
        permission: request.permission_type,
    };
    let texts = [&request.resource_name_filter, &request.principal_filter, &request.host_filter];
    let filter = filter(&codes, texts.map(Option::as_ref))?;
    let image = context.image();
    let known =
        image.state.acls().filter_map(|record| Acl::from_record(record)).filter(|acl| filter.matches(acl));
    let mut by_pattern: SortedMap<_, Vec<AclDescription>> = SortedMap::new();
    for acl in known {
        let described = AclDescription {
            principal: acl.principal.clone(),
            host: acl.host.clone(),
            operation: acl.operation.code(),
            permission_type: acl.permission.code(),
        };
        by_pattern.entry((acl.resource, acl.pattern, acl.name)).or_default().push(described);
    }
    let resources = by_pattern.into_iter().map(|((resource, pattern, name), acls)| DescribeAclsResource {
        resource_type: resource.code(),
        resource_name: name.clone(),
        pattern_type: pattern.code(),
        acls,
    });
    Ok(Response { error_message: None, resources: resources.collect(), ..Default::default() })
}
