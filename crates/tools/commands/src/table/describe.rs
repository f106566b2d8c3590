//! `chronik table list` and `describe`.

use anyhow::Result;
use chronik_admin::table::{Catalog, MODE_KEY, Preview, Reader, Table};
use chronik_admin::text::{counted, format_error};
use chronik_admin::view::tables as view;
use chronik_admin::{facts, health};
use serde_json::{Value, json};

use crate::Printer;
use crate::options::candidates::topics;
use crate::options::connect::Connect;
use crate::output::findings;
use crate::output::print::{printable, printable_lines};

#[derive(clap::Args)]
pub struct All {}

#[derive(clap::Args)]
pub struct Arguments {
    /// The table, or its topic
    #[arg(add = topics())]
    name: String,
    /// Print only the lines for this reader
    #[arg(long)]
    reader: Option<Reader>,
}

pub fn list(_: &All, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let mut client = connect.client();
    let all = Table::all(&mut client)?;
    let if_empty =
        format!("no tables; give a topic one with `chronik topic alter TOPIC --set {MODE_KEY}=append`");
    printer.list(&view::tables(&all), &facts::if_empty(&mut client, "tables", &if_empty))
}

pub fn run(arguments: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let mut client = connect.client();
    let table = Table::named(&mut client, &arguments.name)?;
    let name = &table.status.name;
    let catalog = Catalog::of(&mut client, &table, connect.protocol())
        .map(|catalog| catalog.trusting(connect.options().security.as_ref()));
    if let Some(reader) = arguments.reader {
        let lines = reader.lines(&catalog?, name);
        printer.document(&lines)?;
        return printer.line(printable_lines(&lines));
    }
    let catalog = catalog.as_ref().map_err(format_error);
    let readers =
        catalog.iter().flat_map(|catalog| Reader::ALL.map(|one| (one.name(), one.lines(catalog, name))));
    let readers: Vec<_> = readers.collect();
    let fields = view::table(&table);
    let found = health::table(&table);
    let mut document = fields.objects().remove(0);
    document["catalog"] =
        json!(catalog.as_ref().ok().map(|one| json!({ "url": one.url, "namespace": one.namespace })));
    document["readers"] =
        readers.iter().map(|(reader, lines)| (reader.to_lowercase(), &**lines)).collect::<Value>();
    document["findings"] = json!(findings::view(&found));
    let preview = table.preview(&client);
    if let Ok(Preview { columns, rows }) = &preview {
        document["columns"] = columns.iter().map(|(name, ty)| json!({ "name": name, "type": ty })).collect();
        document["sample"] = json!(rows);
    }
    let extra_rows =
        if preview.is_ok() { table.columns(&mut client).ok().map(|own| own.extra_rows) } else { None };
    document["extraRows"] = json!(extra_rows);
    printer.document(&document)?;
    for (field, text) in fields.columns().zip(fields.lines().remove(0)) {
        printer.line(format!(
            "{:<18}{}",
            field.heading.unwrap_or_default().to_lowercase(),
            printable(&text)
        ))?;
    }
    let place = catalog.map_or_else(|why| format!("unknown: {why}"), |catalog| catalog.url.clone());
    printer.line(format!("{:<18}{}", "catalog", printable(&place)))?;
    printer.line("")?;
    match &preview {
        Ok(preview) => printer.rows(&view::columns(&view::by_column(preview)))?,
        Err(error) => printer.line(format!("no columns are shown: {}", printable(&format_error(error))))?,
    }
    if let Some(count @ 1..) = extra_rows {
        printer.line(format!(
            "\n{} with values in _kafka_extra; `chronik table declare {}` adds columns for new members",
            counted(count as usize, "row"),
            table.status.topic
        ))?;
    }
    for (reader, lines) in readers {
        printer.line(format!("\n{reader}\n  {}", printable_lines(&lines).replace('\n', "\n  ")))?;
    }
    if !found.is_empty() {
        printer.line("")?;
    }
    findings::print(&found, printer)
}
