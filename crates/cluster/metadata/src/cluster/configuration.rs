//! The configuration layers that the controller's decisions use.

use chronik_config::{Layers, Lookup, NoOverrides};

use super::Context;
use crate::cluster::{ClusterOptions, ClusterState, ConfigResource};

/// The dynamic configuration of a resource, empty if it has none.
pub(super) fn overrides<'a>(state: &'a ClusterState, resource: &ConfigResource) -> &'a dyn Lookup {
    match state.config(resource) {
        Some(overrides) => overrides,
        None => &NoOverrides,
    }
}

/// Returns the layers below a topic's overrides as the controller sees them: the cluster-wide dynamic defaults, then
/// its own file.
pub(super) fn layers<'a>(context: &'a Context<'_>) -> Layers<'a> {
    layers_of(context.state, context.options)
}

/// Like [`layers`], outside of a decision.
pub(super) fn layers_of<'a>(state: &'a ClusterState, options: &'a ClusterOptions) -> Layers<'a> {
    Layers {
        broker: &NoOverrides,
        cluster: overrides(state, &ConfigResource::all_brokers()),
        file: &options.file,
    }
}
