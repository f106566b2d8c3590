//! The styles and scripts embedded in the binary. Their URLs contain a checksum, so browsers can cache them until they
//! change.

use std::sync::LazyLock;

use axum::http::{StatusCode, header};

use super::guard;
use super::response::{self, Response};

struct Asset {
    name: &'static str,
    kind: &'static str,
    text: &'static str,
}

const SCRIPT: &str = "text/javascript; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";

const ASSETS: &[Asset] = &[
    Asset { name: "console.css", kind: STYLE, text: include_str!("assets/console.css") },
    Asset { name: "console.js", kind: SCRIPT, text: include_str!("assets/console.js") },
    Asset { name: "htmx.min.js", kind: SCRIPT, text: include_str!("assets/htmx.min.js") },
    Asset { name: "uPlot.min.css", kind: STYLE, text: include_str!("assets/uPlot.min.css") },
    Asset { name: "uPlot.iife.min.js", kind: SCRIPT, text: include_str!("assets/uPlot.iife.min.js") },
];

static CHECKSUM: LazyLock<String> = LazyLock::new(|| {
    let mut digest = crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc32Iscsi);
    for asset in ASSETS {
        digest.update(asset.text.as_bytes());
    }
    format!("{:08x}", digest.finalize())
});

/// Returns the URL of an asset.
pub(crate) fn address(name: &str) -> String {
    format!("/assets/{name}?{}", *CHECKSUM)
}

/// Serves an asset. Assets are the same for all visitors.
pub(crate) fn serve(name: &str) -> Response {
    let Some(asset) = ASSETS.iter().find(|asset| asset.name == name) else {
        return guard::secured(response::text(StatusCode::NOT_FOUND, "there is no such file\n"));
    };
    let file = response::typed(StatusCode::OK, asset.kind, asset.text.to_owned());
    guard::secured(response::with_header(file, header::CACHE_CONTROL, "max-age=31536000, immutable"))
}
