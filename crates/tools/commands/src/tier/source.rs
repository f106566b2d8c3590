//! The options that name an object store, for the commands that work on it without a cluster.

use std::path::PathBuf;

use anyhow::{Context, Result};
use chronik_admin::platform;
use chronik_config::TierConfig;
use chronik_config_loader as loader;
use chronik_object_store as store;
use chronik_tier::bucket::{Bucket, Workers};
use chronik_types::SortedMap;

#[derive(clap::Args)]
#[group(required = true, multiple = true)]
pub struct Source {
    /// The store, as in chronik.tier.url: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or
    /// file:///FOLDER
    #[arg(long, value_name = "URL")]
    url: Option<String>,
    /// A server.properties file whose lines about tiered storage name the store, its credentials and its keys
    #[arg(long, short, value_name = "FILE")]
    config: Option<PathBuf>,
}

impl Source {
    /// Returns the settings of the `--config` file, with `--url` overriding its `chronik.tier.url`.
    pub fn settings(&self) -> Result<SortedMap<String, String>> {
        let mut settings = self.config.as_deref().map(loader::read).transpose()?.unwrap_or_default();
        settings.extend(self.url.clone().map(|url| ("chronik.tier.url".to_owned(), url)));
        Ok(settings)
    }

    pub fn config(&self) -> Result<TierConfig> {
        TierConfig::resolve(&self.settings()?)?
            .context("the file does not switch tiered storage on: use --url")
    }

    /// Opens the store. No request is sent yet.
    pub fn bucket(&self) -> Result<Bucket> {
        let config = self.config()?;
        let opened = platform::current().store().map_or_else(|| store::open(&config), Ok)?;
        Ok(Bucket::new(opened, store::bucket_options(&config)?, Workers::Inline))
    }
}
