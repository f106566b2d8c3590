//! Sends the requests of `object_store` with `reqwest`. The adapter built into `object_store` would pull in HTTP/2.

use std::error::Error;
use std::io::{self, ErrorKind};

use http_body_util::BodyExt;
use object_store::client::{
    HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
};

#[derive(Debug)]
pub(super) struct Transport(pub(super) reqwest::Client);

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let request = reqwest::Request::try_from(request.map(reqwest::Body::wrap)).map_err(classified)?;
        let response = hyper::Response::from(self.0.execute(request).await.map_err(classified)?);
        Ok(response.map(|body| HttpResponseBody::new(body.map_err(classified))))
    }
}

/// Converts an error of reqwest. Its kind decides whether `object_store` retries the request. The URL is left out,
/// because it may hold a signature.
fn classified(error: reqwest::Error) -> HttpError {
    let mut causes = std::iter::successors(error.source(), |cause| (*cause).source());
    let kind = match &error {
        error if error.is_timeout() => HttpErrorKind::Timeout,
        error if error.is_connect() => HttpErrorKind::Connect,
        error if error.is_decode() => HttpErrorKind::Decode,
        _ => causes.find_map(kind_of).unwrap_or(HttpErrorKind::Unknown),
    };
    HttpError::new(kind, error.without_url())
}

fn kind_of(cause: &(dyn Error + 'static)) -> Option<HttpErrorKind> {
    use ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    if let Some(http) = cause.downcast_ref::<hyper::Error>() {
        let is_unanswered = http.is_closed() || http.is_incomplete_message() || http.is_body_write_aborted();
        return is_unanswered.then_some(HttpErrorKind::Request);
    }
    let kind = cause.downcast_ref::<io::Error>()?.kind();
    matches!(kind, BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof)
        .then_some(HttpErrorKind::Interrupted)
}
