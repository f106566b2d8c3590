//! What comes of a request: an answer at once or later, or none.

use std::future::Future;
use std::pin::Pin;

use bytes::Bytes;
use chronik_wire::Response;
use futures_util::FutureExt;

/// How a request ends.
pub(crate) enum Reply {
    /// With a response.
    Response(Response),
    /// With a response that another node has written: header and body, without a size.
    Raw(Bytes),
    /// With a response, and then the end of the connection, for this reason.
    Last(Response, String),
    /// Without one: a produce that asked for none (acks=0).
    Silent,
    /// With the end of the connection, and the reason.
    Close(String),
}

impl<R: Into<Response>> From<R> for Reply {
    fn from(response: R) -> Reply {
        Reply::Response(response.into())
    }
}

/// A request that has been started.
pub(crate) enum Started {
    /// It has had no effect yet: those behind it are not to begin before it has.
    Preparing(Pin<Box<dyn Future<Output = Started> + Send>>),
    /// It is done already.
    Done(Reply),
    /// It waits for something.
    Parked(Pin<Box<dyn Future<Output = Reply> + Send>>),
}

impl Started {
    /// Waits for its end.
    pub(crate) async fn end(mut self) -> Reply {
        loop {
            match self {
                Started::Done(reply) => return reply,
                Started::Parked(future) => return future.await,
                Started::Preparing(future) => self = future.await,
            }
        }
    }
}

impl<R: Into<Response>> From<R> for Started {
    fn from(response: R) -> Started {
        Started::Done(response.into().into())
    }
}

/// An `async` block around the future would hold it twice.
pub(crate) fn parked<R: Into<Reply> + 'static>(future: impl Future<Output = R> + Send + 'static) -> Started {
    Started::Parked(Box::pin(future.map(Into::into)))
}
