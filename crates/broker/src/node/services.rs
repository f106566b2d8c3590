//! The list of services. They start in its order and stop in reverse, and their metrics and health are read from it.
//!
//! A new service is a crate on top of `host` that implements [`Service`], and a row here.

use std::sync::Arc;

use chronik_host::{Host, Service};
use chronik_mirror::Mirrors;
use chronik_registry_service::Registry;
use chronik_schedule::Schedules;
use chronik_shares::Shares;
use chronik_tables::Tables;
use chronik_tiering::Tiering;

use super::table_schemas::TableSchemas;

/// The services of a node, and by name those that requests call.
pub(super) struct Services {
    pub(super) all: Vec<Arc<dyn Service>>,
    pub(super) shares: Arc<Shares>,
    pub(super) registry: Option<Arc<Registry>>,
    pub(super) tiering: Option<Arc<Tiering>>,
    pub(super) mirrors: Arc<Mirrors>,
    pub(super) schedules: Arc<Schedules>,
    pub(super) tables: Option<Arc<Tables>>,
}

impl Services {
    pub(super) fn new(host: &Host) -> Services {
        let tiering = Tiering::new(&host.coordinators);
        let registry = Registry::new(&host.coordinators);
        let shares = Shares::new(&host.coordinators, registry.clone().map(|registry| registry as _));
        let mirrors = Mirrors::new(&host.coordinators);
        let schedules = Schedules::new(&host.coordinators);
        let schemas = registry.clone().map(|registry| {
            Arc::new(TableSchemas { registry, cluster: Arc::clone(&host.coordinators.cluster) }) as _
        });
        let tables = Tables::new(&host.coordinators, schemas);
        let rows = [
            row(Some(&host.replicas)),
            row(Some(&host.coordinators)),
            row(Some(&shares)),
            row(tiering.as_ref()),
            row(registry.as_ref()),
            row(Some(&mirrors)),
            row(Some(&schedules)),
            row(tables.as_ref()),
        ];
        Services {
            all: rows.into_iter().flatten().collect(),
            shares,
            registry,
            tiering,
            mirrors,
            schedules,
            tables,
        }
    }
}

/// A service that the configuration leaves out is `None`.
fn row(service: Option<&Arc<impl Service + 'static>>) -> Option<Arc<dyn Service>> {
    Some(Arc::clone(service?) as _)
}
