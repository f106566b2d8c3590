//! Applies an operation to each topic or user that a command names. A refusal for one name does not stop the others,
//! and every name gets a result.

use anyhow::{Result, bail};
use chronik_admin::Error;
use chronik_admin::text::named;
use serde_json::{Value, json};

use crate::Printer;

/// The result for one name, as JSON and as text.
pub struct Done {
    pub document: Value,
    pub text: String,
}

/// Calls `act` for each name and prints the results. Stops early on an error that is not about that name, such as an
/// unreachable cluster.
///
/// # Errors
/// At least one name failed; the message lists the reasons.
pub fn each(
    names: &[String],
    printer: &mut Printer,
    mut act: impl FnMut(&str) -> Result<Done, Error>,
) -> Result<()> {
    let mut documents = Vec::new();
    let mut failures = Vec::new();
    for name in names {
        match act(name) {
            Ok(done) => {
                printer.line(done.text)?;
                documents.push(done.document);
            }
            Err(error) => {
                documents.push(json!({ "name": name, "error": error.to_string() }));
                failures.push(error.to_string());
                if !matches!(error, Error::Refused { .. } | Error::NothingToDelete { .. }) {
                    break;
                }
            }
        }
    }
    let untried = &names[documents.len()..];
    if !untried.is_empty() {
        failures.push(format!("not tried: {}", named(untried)));
        documents.extend(untried.iter().map(|name| json!({ "name": name, "error": "not tried" })));
    }
    printer.document(&documents)?;
    if failures.is_empty() { Ok(()) } else { bail!(failures.join("\n")) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::print::Output;
    use crate::output::written::Written;
    use chronik_types::ErrorCode;

    #[test]
    fn every_name_is_reported_whatever_became_of_the_others() {
        let names: Vec<String> = ["a", "b", "c", "d", "e"].map(String::from).into();
        let act = |name: &str| match name {
            "b" => Err(Error::check("create topic b", ErrorCode::TopicAlreadyExists, None).unwrap_err()),
            "d" => Err(Error::NoAddress),
            _ => Ok(Done { document: json!({ "name": name }), text: format!("created {name}") }),
        };
        let (mut printer, written) = Written::by_printer(Output::Text);
        let error = each(&names, &mut printer, act).unwrap_err().to_string();
        printer.flush().unwrap();
        assert_eq!(written.text(), "created a\ncreated c\n");
        assert!(error.starts_with("create topic b: TOPIC_ALREADY_EXISTS"), "{error}");
        assert!(error.ends_with("\nnot tried: e"), "{error}");
        let (mut printer, written) = Written::by_printer(Output::Json);
        assert!(each(&names, &mut printer, act).is_err());
        printer.flush().unwrap();
        let documents: Vec<Value> = serde_json::from_str(&written.text()).unwrap();
        let failed: Vec<bool> = documents.iter().map(|document| document["error"].is_string()).collect();
        assert_eq!(failed, [false, true, false, true, true]);
    }
}
