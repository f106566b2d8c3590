//! `POST /v3/clusters/C/topics/T/records`: produces one record, or several that follow each other in the body.
//!
//! A record is `{"partition_id", "headers", "key", "value", "timestamp"}`, and its key and value are
//! `{"type", "data"}`, with `subject`, `schema`, `schema_id` or `schema_version` for a schema. The response has
//! one object per record, with its own `error_code`. [`crate::stream`] splits a chunked body into several such calls.

use chronik_broker::Meter;
use chronik_metadata::cluster::Topic;
use chronik_net::clock;
use chronik_registry::framing::Part;
use chronik_schema::{Json, UnknownMembers};
use chronik_types::Millis;
use chronik_types::acl::Operation;
use hyper::header;

use super::checks;
use super::encoding::{Encoding, Wanted, format_named};
use super::members::Members;
use super::send::{Batches, Cost, Header, Outgoing, Sent};
use crate::call::Call;
use crate::reply::Reply;

const RECORDS_MAX: usize = 10_000;
/// The most different schemas in one request.
const SCHEMAS_MAX: usize = 16;
const RECORD_MEMBERS: &[&str] = &["partition_id", "headers", "key", "value", "timestamp"];
const PART_MEMBERS: &[&str] = &[
    "type",
    "data",
    "subject",
    "subject_name_strategy",
    "schema",
    "schema_id",
    "schema_version",
    "message_indexes",
    // This member is ignored. It is accepted because a read returns it, and a record that was read can be produced
    // again.
    "possible_messages",
];

/// For a record that was encoded, the members of its response that are known before it is sent, as the text of a JSON
/// object. Otherwise the error response for that record.
type Prepared = Result<String, Reply>;

fn invalid(message: impl Into<String>) -> Reply {
    Reply::error(400, message)
}

pub(super) async fn produce(
    call: &Call<'_>,
    cluster: &str,
    name: &str,
    body: Vec<u8>,
) -> Result<Reply, Reply> {
    let own = &**call.service.node.cluster_id();
    if cluster != own {
        return Err(Reply::error(404, format!("Cluster '{cluster}' not found: this is '{own}'.")));
    }
    let topic = checks::topic(call, name, Operation::Write)?;
    // Protects against cross-site requests: a browser sends `application/json` only after a CORS preflight.
    if !call
        .media_types(header::CONTENT_TYPE)
        .next()
        .is_some_and(|sent| sent.eq_ignore_ascii_case("application/json"))
    {
        return Err(Reply::error(415, "The Content-Type must be application/json."));
    }
    let body = checks::text(body)?;
    let memory = call.memory.clone();
    let parse = move |_: &Meter<'_>| {
        let records = parse(&body)?;
        memory.resize(records.iter().map(Json::memory).sum()).map(|()| records)
    };
    let records = call.client.run(parse).await?;
    let unknown = checks::unknown_members(call);
    let mut schemas: Vec<(Wanted, Encoding)> = Vec::new();
    for (record, part) in records.iter().flat_map(|record| [(record, Part::Key), (record, Part::Value)]) {
        let Ok(Some(Err(wanted))) = encoding(record, name, part, unknown) else { continue };
        if schemas.iter().all(|(known, _)| *known != wanted) {
            if schemas.len() == SCHEMAS_MAX {
                return Err(invalid("A request may name at most 16 schemas."));
            }
            schemas.push((wanted.clone(), wanted.resolve(call, part).await?));
        }
    }
    let target = topic.clone();
    let client = call.client.clone();
    let memory = call.memory.clone();
    let encode = move |meter: &Meter<'_>| {
        let mut outgoing = Vec::new();
        let mut prepared = Vec::new();
        let mut cost = Cost::new(meter);
        for record in &records {
            let one = prepare(&target, record, &schemas, unknown, &mut outgoing);
            cost.add(match &one {
                Ok(members) => members.len() + outgoing.last().map_or(0, Outgoing::bytes),
                Err(refusal) => refusal.body.len(),
            })?;
            prepared.push(one);
        }
        let batches = Batches::new(&client, &target, &outgoing);
        let said =
            prepared.iter().map(|one| one.as_ref().map_or_else(|refusal| refusal.body.len(), String::len));
        memory.resize(batches.memory() + said.sum::<usize>())?;
        Ok::<_, Reply>((prepared, batches))
    };
    let (prepared, batches) = call.client.run(encode).await?;
    let sent = batches.send(call, &topic).await;
    let cluster = own.to_owned();
    Ok(call.client.run(move |_| respond(&cluster, &topic.name, prepared, sent)).await)
}

fn parse(mut rest: &str) -> Result<Vec<Json>, Reply> {
    let mut records = Vec::new();
    while records.is_empty() || !rest.trim().is_empty() {
        let failed = |error| invalid(format!("Record {} is not JSON: {error}.", records.len()));
        let (record, after) = Json::parse_first_exact(rest).map_err(failed)?;
        if record.as_object().is_none() || records.len() == RECORDS_MAX {
            return Err(invalid("The body must be 1 to 10000 JSON objects, one after the other."));
        }
        records.push(record);
        rest = after;
    }
    Ok(records)
}

/// Returns the encoding that a record's key or value asks for, or as `Err` the schema that has yet to be resolved.
/// Returns `None` if the record has no such part.
fn encoding(
    record: &Json,
    topic: &str,
    part: Part,
    unknown: UnknownMembers,
) -> Result<Option<Result<Encoding, Wanted>>, Reply> {
    let Some(described) = Members::of_v3(record).get(part.name()).map(Members::of_v3) else {
        return Ok(None);
    };
    described.check(PART_MEMBERS, unknown)?;
    let format = match described.text("type")? {
        Some("BINARY") => return Ok(Some(Ok(Encoding::Binary))),
        Some("STRING") => return Ok(Some(Ok(Encoding::String))),
        Some("JSON") => return Ok(Some(Ok(Encoding::Json))),
        Some(other) => Some(format_named(other).ok_or_else(|| {
            invalid(format!(
                "The type '{other}' is none of BINARY, STRING, JSON, AVRO, PROTOBUF and JSONSCHEMA."
            ))
        })?),
        None => None,
    };
    let subject = described.text("subject")?;
    let id = described.integer("schema_id")?;
    if subject.is_none()
        && id.is_none()
        && described.text("subject_name_strategy")?.is_some_and(|name| name != "TOPIC_NAME")
    {
        return Err(invalid(
            "Only the subject_name_strategy TOPIC_NAME is derived here: give 'subject' or 'schema_id'.",
        ));
    }
    Ok(Some(Err(Wanted {
        format,
        subject: subject.map_or_else(|| part.subject(topic), str::to_owned),
        text: described.text("schema")?.map(str::to_owned),
        id,
        version: described.integer("schema_version")?,
    })))
}

fn prepare(
    topic: &Topic,
    record: &Json,
    schemas: &[(Wanted, Encoding)],
    unknown: UnknownMembers,
    outgoing: &mut Vec<Outgoing>,
) -> Prepared {
    let given = Members::of_v3(record);
    given.check(RECORD_MEMBERS, unknown)?;
    let timestamp = match given.get("timestamp") {
        None => jiff::Timestamp::from_millisecond(clock::now().0).ok(),
        Some(Json::String(text) | Json::Number(text)) => text.parse().ok().or_else(|| from_seconds(text)),
        Some(_) => None,
    };
    let timestamp = timestamp.ok_or_else(|| {
        invalid("'timestamp' must be a time like 2026-01-31T12:00:00Z, or seconds since 1970.")
    })?;
    let mut members = vec![("timestamp", timestamp.to_string().into())];
    let mut encode = |part: Part| {
        let Some(encoding) = encoding(record, &topic.name, part, unknown)? else { return Ok(None) };
        let resolved =
            |wanted| schemas.iter().find(|(known, _)| *known == wanted).expect("it was resolved").1.clone();
        let encoding = encoding.unwrap_or_else(resolved);
        let member = |name| record.get(part.name()).and_then(|part| Members::of_v3(part).get(name));
        let index = |index: &Json| index.as_i64()?.try_into().ok();
        let message: Option<Vec<u32>> = member("message_indexes")
            .map_or(Some(vec![0]), |indexes| indexes.as_array()?.iter().map(index).collect());
        let message = message.filter(|indexes| !indexes.is_empty());
        let message =
            message.ok_or_else(|| invalid("'message_indexes' must be an array of numbers, such as [1]."))?;
        let bytes = encoding
            .encode(part, member("data"), &message, unknown)
            .map_err(|problem| invalid(format!("The {} is invalid: {problem}.", part.name())))?;
        let schema = encoding.version().into_iter().flat_map(|version| {
            [
                ("subject", (*version.subject).into()),
                ("schema_id", version.id.0.into()),
                ("schema_version", version.number.0.into()),
            ]
        });
        let size = bytes.as_ref().map_or(0, Vec::len) as i64;
        members.push((
            part.name(),
            Json::object([("type", encoding.name().into()), ("size", size.into())].into_iter().chain(schema)),
        ));
        Ok::<_, Reply>(bytes)
    };
    let key = encode(Part::Key)?;
    let value = encode(Part::Value)?;
    outgoing.push(Outgoing {
        partition: given
            .integer("partition_id")?
            .map(|index| checks::partition(topic, Some(index)))
            .transpose()?,
        timestamp: Millis(timestamp.as_millisecond()),
        headers: given.get("headers").map_or(Ok(Vec::new()), |given| headers(given, unknown))?,
        key,
        value,
    });
    Ok(Json::object(members).to_string())
}

fn from_seconds(text: &str) -> Option<jiff::Timestamp> {
    let seconds = text.parse::<f64>().ok().filter(|seconds| *seconds >= 0.0)?;
    jiff::Timestamp::from_millisecond((seconds * 1000.0).round() as i64).ok()
}

fn headers(given: &Json, unknown: UnknownMembers) -> Result<Vec<Header>, Reply> {
    let malformed = || invalid("'headers' must be an array of objects with 'name', and 'value' in base64.");
    let header = |header: Members<'_>| {
        header.check(&["name", "value"], unknown)?;
        let name = header.text("name")?.ok_or_else(malformed)?;
        let value = Encoding::Binary.encode(Part::Value, header.get("value"), &[], unknown);
        Ok((name.to_owned(), value.map_err(|_| malformed())?))
    };
    given.as_array().ok_or_else(malformed)?.iter().map(Members::of_v3).map(header).collect()
}

/// Builds the response, with one JSON object per record. The HTTP status is that of the record if there is only one,
/// and otherwise 200.
fn respond(cluster: &str, topic: &str, prepared: Vec<Prepared>, sent: Vec<Sent>) -> Reply {
    let mut sent = sent.into_iter();
    let one = |prepared: Prepared| {
        let members = prepared?;
        let (index, offset) =
            sent.next().expect("each encoded record was sent").map_err(|(code, message)| {
                Reply::error(if code.is_retriable() { 50003 } else { 400 }, &*message)
            })?;
        let head = [
            ("error_code", 200.into()),
            ("cluster_id", cluster.into()),
            ("topic_name", topic.into()),
            ("partition_id", index.0.into()),
            ("offset", offset.0.into()),
        ];
        let mut reply = Reply::json(&Json::object(head));
        reply.body.pop();
        reply.body.extend([",", &members[1..]]);
        Ok(reply)
    };
    let replies =
        prepared.into_iter().map(one).map(|reply: Result<_, Reply>| reply.unwrap_or_else(|error| error));
    let join = |mut all: Reply, next: Reply| {
        all.status = 200;
        all.body.extend(["\r\n", &next.body]);
        all
    };
    replies.reduce(join).expect("there is a record")
}
