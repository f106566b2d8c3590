//! DescribeUserScramCredentials (50), version 0: lists users' SCRAM mechanisms and iteration counts (KIP-554).
//!
//! Without names, all users are returned. A named user without credentials gets RESOURCE_NOT_FOUND, and one named twice
//! DUPLICATE_RESOURCE.

use chronik_types::acl::Operation;
use chronik_types::{ErrorCode, SortedMap};
use chronik_wire::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};

use crate::context::RequestContext;

super::serve!(DescribeUserScramCredentialsRequest => handle);

fn handle(context: &RequestContext, request: Request) -> Response {
    if let Err(code) = context.authorize_cluster(Operation::Describe) {
        let users = request.users.unwrap_or_default().into_iter();
        let refused =
            |user| DescribeUserScramCredentialsResult { user, error_code: code, ..Default::default() };
        return Response {
            error_code: code,
            results: users.map(|user| refused(user.name)).collect(),
            ..Default::default()
        };
    }
    let image = context.image();
    let mut known: SortedMap<&str, Vec<CredentialInfo>> = SortedMap::new();
    for credential in image.state.scram_credentials() {
        let info = CredentialInfo { mechanism: credential.mechanism, iterations: credential.iterations };
        known.entry(&credential.name).or_default().push(info);
    }
    let asked = request.users.unwrap_or_default();
    let mut names: SortedMap<&str, usize> = SortedMap::new();
    for user in &asked {
        *names.entry(&user.name).or_default() += 1;
    }
    if asked.is_empty() {
        names.extend(known.keys().map(|name| (*name, 1)));
    }
    let results = names.into_iter().map(|(name, times)| {
        let result = DescribeUserScramCredentialsResult { user: name.into(), ..Default::default() };
        let refused = |code: ErrorCode, message: String| DescribeUserScramCredentialsResult {
            error_code: code,
            error_message: Some(message.into()),
            ..result.clone()
        };
        match known.get(name) {
            _ if times > 1 => {
                refused(ErrorCode::DuplicateResource, format!("The request names the user {name} twice."))
            }
            None => refused(ErrorCode::ResourceNotFound, format!("The user {name} has no SCRAM credential.")),
            Some(infos) => DescribeUserScramCredentialsResult { credential_infos: infos.clone(), ..result },
        }
    });
    Response { results: results.collect(), ..Default::default() }
}
