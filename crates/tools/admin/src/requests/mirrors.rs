//! The tagged fields that carry questions about mirrors to a broker, and their changes to the controller.

use bytes::Bytes;
use chronik_metadata::mirror::{self, Action, Change, Query, Refusal};
use chronik_types::{ErrorCode, NodeId};
use chronik_wire::messages::{DescribeLogDirsRequest, IncrementalAlterConfigsRequest};
use serde::de::DeserializeOwned;

use super::{Client, Error};

impl Client {
    /// Asks one broker, or with `None` any, about mirrors. `T` is the type that the query names.
    pub(crate) fn ask_mirror<T: DeserializeOwned>(
        &mut self,
        node: Option<NodeId>,
        query: &Query,
    ) -> Result<T, Error> {
        let reply = self.mirror_reply(node, query)?;
        mirror::decode(&reply).and_then(|answer: Result<T, String>| answer).map_err(Error::Mirror)
    }

    fn mirror_reply(&mut self, node: Option<NodeId>, query: &Query) -> Result<Bytes, Error> {
        let request = |_| DescribeLogDirsRequest {
            topics: Some(Vec::new()),
            mirror_query: mirror::encode(query),
            ..Default::default()
        };
        let response = match node {
            Some(node) => self.call_node(node, i16::MAX, request)?,
            None => self.call_any(i16::MAX, request)?,
        };
        Error::check("the mirrors", response.error_code, None)?;
        Ok(response.mirror_reply)
    }

    /// Changes topics of a mirror. Returns those for which the controller has refused that.
    pub(crate) fn change_mirror(&mut self, name: &str, action: Action) -> Result<Vec<Refusal>, Error> {
        let mirror_change = mirror::encode(&Change { mirror: name.to_owned(), action });
        let refusals = self.retry(|client| {
            let request =
                IncrementalAlterConfigsRequest { mirror_change: mirror_change.clone(), ..Default::default() };
            let response = client.call_any(i16::MAX, |_| request)?;
            let is_denied = response.mirror_error_code == ErrorCode::ClusterAuthorizationFailed;
            let message = is_denied.then_some("changing a mirror needs Alter on the cluster");
            Error::check(format!("mirror {name}"), response.mirror_error_code, message)?;
            Ok(response.mirror_refusals)
        })?;
        let refusals: Vec<Refusal> = mirror::decode(&refusals).map_err(Error::Mirror)?;
        match refusals.iter().find(|one| one.topic.is_empty()) {
            Some(whole) => Err(Error::Mirror(whole.message.clone())),
            None => Ok(refusals),
        }
    }
}
