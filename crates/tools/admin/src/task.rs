//! The background tasks of the brokers' services.

use chronik_calls::DescribeTasks;
pub use chronik_calls::task::{Problem, Status};

use crate::{Client, Error};

/// Returns the tasks of all reachable brokers, each with its broker's id. A Kafka broker has none.
///
/// # Errors
/// No broker is reachable, or one fails the call.
pub fn list(client: &mut Client) -> Result<Vec<(i32, Status)>, Error> {
    let mut tasks: Vec<(i32, Status)> = Vec::new();
    for id in client.reachable_brokers("tasks")? {
        match client.retry(|client| client.ask(Some(id), "the tasks", &DescribeTasks {})) {
            Err(Error::Kafka { .. }) => {}
            answer => tasks.extend(answer?.into_iter().map(|task| (id.0, task))),
        }
    }
    Ok(tasks)
}
