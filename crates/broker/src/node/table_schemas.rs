//! Gives the tables the schemas of this node's registry.

use std::sync::Arc;

use chronik_iceberg::convert::Lookup;
use chronik_registry_service::Registry;
use chronik_tables::{SchemaLookup, SchemaSource};
use chronik_types::Name;
use futures_util::future::BoxFuture;

pub(super) struct TableSchemas(pub(super) Arc<Registry>);

impl SchemaSource for TableSchemas {
    fn schemas(
        self: Arc<Self>,
        topic: Name,
        is_current: bool,
    ) -> BoxFuture<'static, Result<SchemaLookup, String>> {
        Box::pin(async move {
            // Records without a schema must not wait for a registry that is still loading.
            let snapshot = if is_current {
                Some(self.0.catch_up().await.map_err(|error| error.message)?)
            } else {
                self.0.snapshot()
            };
            let lookup = move |part, identifier| {
                let Some(state) = snapshot.as_ref().map(|snapshot| &snapshot.state) else {
                    return Lookup::Unknown;
                };
                match state.version_to_decode((&topic, part), identifier) {
                    Some(version) if version.has_opaque_payloads() => Lookup::Opaque,
                    Some(version) => self
                        .0
                        .parse(state, version)
                        .map_or_else(|error| Lookup::Unusable(error.message), Lookup::Found),
                    None if is_current => Lookup::Unusable("it is not registered".to_owned()),
                    None => Lookup::Unknown,
                }
            };
            Ok(Arc::new(lookup) as SchemaLookup)
        })
    }
}
