//! `POST /topics/T`: produces `{"records": [{"key", "value", "partition"}]}`.
//!
//! The media type names the encoding, as in `application/vnd.kafka.avro.v2+json`. Nothing is sent unless every
//! record can be encoded. The response has an offset or an error for each record.

use chronik_broker::Meter;
use chronik_metadata::cluster::Topic;
use chronik_net::clock;
use chronik_registry::framing::Part;
use chronik_schema::{Json, UnknownMembers};
use chronik_types::PartitionIndex;
use chronik_types::acl::Operation;
use hyper::header;

use super::checks;
use super::encoding::{Encoding, Wanted, format_named};
use super::members::Members;
use super::send::{Batches, Cost, Outgoing, Sent};
use crate::call::Call;
use crate::reply::Reply;

const RECORDS_MAX: usize = 100_000;

/// How all records of a request are encoded.
struct Encodings {
    key: Encoding,
    value: Encoding,
    unknown: UnknownMembers,
}

pub(super) async fn produce(
    call: &Call<'_>,
    name: &str,
    index: Option<&str>,
    body: Vec<u8>,
) -> Result<Reply, Reply> {
    let topic = checks::topic(call, name, Operation::Write)?;
    let fixed = index.map(|index| checks::partition(&topic, index.parse().ok())).transpose()?;
    let embedded = embedded_format(call)?;
    let body = checks::text(body)?;
    let memory = call.memory.clone();
    let parse = move |_: &Meter<'_>| {
        let json = Json::parse_exact(&body)
            .map_err(|error| Reply::error(400, format!("The body is not JSON: {error}.")))?;
        memory.resize(json.memory()).map(|()| json)
    };
    let body = call.client.run(parse).await?;
    let key = encoding(call, embedded, &body, name, Part::Key).await?;
    let value = encoding(call, embedded, &body, name, Part::Value).await?;
    let ids = [&key, &value].map(|encoding| Json::from(encoding.version().map(|version| version.id.0)));
    let target = topic.clone();
    let client = call.client.clone();
    let unknown = checks::unknown_members(call);
    let memory = call.memory.clone();
    let encode = move |meter: &Meter<'_>| {
        let encodings = Encodings { key, value, unknown };
        let batches = Batches::new(&client, &target, &records(&target, fixed, &body, &encodings, meter)?);
        memory.resize(batches.memory()).map(|()| batches)
    };
    let sent = call.client.run(encode).await?.send(call, &topic).await;
    let [key_id, value_id] = ids;
    let describe = move |_: &Meter<'_>| {
        let offsets = Json::array(sent.into_iter().map(offset));
        Reply::json(&Json::object([
            ("offsets", offsets),
            ("key_schema_id", key_id),
            ("value_schema_id", value_id),
        ]))
    };
    let mut reply = call.client.run(describe).await;
    reply.content_type = "application/vnd.kafka.v2+json";
    Ok(reply)
}

fn embedded_format<'a>(call: &'a Call<'_>) -> Result<&'a str, Reply> {
    let media_type = call.media_types(header::CONTENT_TYPE).next().unwrap_or_default();
    let embedded =
        media_type.strip_prefix("application/vnd.kafka.").and_then(|rest| rest.strip_suffix("v2+json"));
    let embedded = embedded.map(|name| if name.is_empty() { "binary" } else { name.trim_end_matches('.') });
    embedded.filter(|name| matches!(*name, "binary" | "json") || format_named(name).is_some()).ok_or_else(
        || {
            let formats = "json, binary, avro, protobuf or jsonschema";
            Reply::error(
                415,
                format!("The Content-Type must be application/vnd.kafka.FORMAT.v2+json, with {formats}."),
            )
        },
    )
}

async fn encoding(
    call: &Call<'_>,
    embedded: &str,
    body: &Json,
    topic: &str,
    part: Part,
) -> Result<Encoding, Reply> {
    let Some(format) = format_named(embedded) else {
        return Ok(if embedded == "json" { Encoding::Json } else { Encoding::Binary });
    };
    let name = part.name();
    let text = Members::of_v2(body).text(&format!("{name}_schema"))?.map(str::to_owned);
    let id = Members::of_v2(body).integer(&format!("{name}_schema_id"))?;
    if text.is_some() || id.is_some() {
        return Wanted { format: Some(format), subject: part.subject(topic), text, id, version: None }
            .resolve(call, part)
            .await;
    }
    let records = body.get("records").and_then(Json::as_array).unwrap_or_default();
    if records.iter().filter_map(|record| record.get(name)).all(Json::is_null) {
        return Ok(Encoding::Binary);
    }
    let code = if part == Part::Key { 42201 } else { 42202 };
    Err(Reply::error(
        code,
        format!("The records have {name}s, so the request needs {name}_schema or {name}_schema_id."),
    ))
}

fn records(
    topic: &Topic,
    fixed: Option<PartitionIndex>,
    body: &Json,
    encodings: &Encodings,
    meter: &Meter<'_>,
) -> Result<Vec<Outgoing>, Reply> {
    let records = body.get("records").and_then(Json::as_array);
    let records = records.filter(|records| {
        (1..=RECORDS_MAX).contains(&records.len()) && records.iter().all(|it| it.as_object().is_some())
    });
    let records =
        records.ok_or_else(|| Reply::error(422, "'records' must be an array of 1 to 100000 objects."))?;
    let timestamp = clock::now();
    let mut cost = Cost::new(meter);
    let one = |(position, record): (usize, &Json)| {
        let record = Members::of_v2(record);
        record.check(&["key", "value", "partition"], encodings.unknown)?;
        let encode = |part: Part| {
            let name = part.name();
            let refuse = |problem| {
                Reply::error(42203, format!("The {name} of record {position} is invalid: {problem}."))
            };
            part.of(&encodings.key, &encodings.value)
                .encode(part, record.get(name), &[0], encodings.unknown)
                .map_err(refuse)
        };
        let own = record.integer("partition")?;
        let partition =
            fixed.map(Ok).or_else(|| own.map(|index| checks::partition(topic, Some(index)))).transpose()?;
        let outgoing = Outgoing {
            partition,
            timestamp,
            key: encode(Part::Key)?,
            value: encode(Part::Value)?,
            headers: Vec::new(),
        };
        cost.add(outgoing.bytes()).map(|()| outgoing)
    };
    records.iter().enumerate().map(one).collect()
}

fn offset(sent: Sent) -> Json {
    let place = sent.as_ref().ok();
    let error = sent.as_ref().err();
    Json::object([
        ("partition", place.map(|(index, _)| index.0).into()),
        ("offset", place.map(|(_, offset)| offset.0).into()),
        ("error_code", error.map(|(code, _)| if code.is_retriable() { 50003 } else { 50002 }).into()),
        ("error", error.map(|(_, message)| &**message).into()),
    ])
}
