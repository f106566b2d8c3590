//! ApiVersions (18) and UpdateFeatures (57): finalized and supported feature levels.

use chronik_types::Name;
use chronik_wire::client::api_versions_request;
use chronik_wire::messages::UpdateFeaturesRequest;
use chronik_wire::messages::update_features_request::FeatureUpdateKey;

use super::{Client, Error};

/// From version 4 on, features with a minimum level of 0 are included.
const VERSIONS_MAX: i16 = 4;
const UPDATE_MAX: i16 = 2;
const TIMEOUT_MS: i32 = 30_000;
const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;

/// A feature that the broker supports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Feature {
    pub name: String,
    /// The cluster's finalized level; 0 means disabled.
    pub level: i16,
    /// The lowest and highest level that the broker supports.
    pub min: i16,
    pub max: i16,
}

impl Client {
    /// Returns all features that the broker supports, sorted by name.
    ///
    /// # Errors
    /// No broker answers, or the cluster refuses the request.
    pub fn features(&mut self) -> Result<Vec<Feature>, Error> {
        self.retry(|client| {
            let response = client.call_any(VERSIONS_MAX, |_| api_versions_request())?;
            Error::check("the features", response.error_code, None)?;
            let level = |name: &Name| {
                let mut found = response.finalized_features.iter().filter(|feature| feature.name == *name);
                found.next().map_or(0, |feature| feature.max_version_level)
            };
            let known = response.supported_features.iter().map(|feature| Feature {
                name: feature.name.to_string(),
                level: level(&feature.name),
                min: feature.min_version,
                max: feature.max_version,
            });
            let mut known: Vec<Feature> = known.collect();
            known.sort_by(|one, other| one.name.cmp(&other.name));
            Ok(known)
        })
    }

    /// Updates feature levels atomically. `down` allows safe (lossless) downgrades. With `validate_only`, the cluster
    /// checks the update without applying it.
    ///
    /// # Errors
    /// No broker answers, or the controller refuses the change.
    pub fn update_features(
        &mut self,
        levels: &[(String, i16)],
        down: bool,
        validate_only: bool,
    ) -> Result<(), Error> {
        self.retry(|client| {
            let updates = levels.iter().map(|(name, level)| FeatureUpdateKey {
                feature: name.as_str().into(),
                max_version_level: *level,
                allow_downgrade: false,
                upgrade_type: if down { SAFE_DOWNGRADE } else { UPGRADE },
            });
            let request = UpdateFeaturesRequest {
                timeout_ms: TIMEOUT_MS,
                feature_updates: updates.collect(),
                validate_only,
            };
            let response = client.call_any(UPDATE_MAX, |_| request)?;
            Error::check("the features", response.error_code, response.error_message.as_deref())
        })
    }
}
