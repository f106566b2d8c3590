//! A table's columns, and a few rows of its newest file, for `chronik table describe` and the console.
//!
//! A broker builds one preview at a time, and caches it until the table's next commit.

use std::sync::Arc;

use chronik_calls::table::Preview;
use chronik_table::cell::Cell;
use chronik_table::columns::Columns;
use chronik_table::rows::Rows;

use crate::status::Handle;
use crate::{Failure, Tables};

const ROWS: usize = 3;
const VALUE_CHARS_MAX: usize = 32;
const TYPE_CHARS_MAX: usize = 60;

impl Tables {
    pub(crate) async fn preview(&self, handle: &Handle) -> Result<Preview, Failure> {
        let _permit = self.previews.acquire().await;
        if let Some(known) = &handle.state.lock().preview {
            return Ok(known.clone());
        }
        let table = handle.state.lock().table.clone().ok_or(Failure::NotLoaded)?;
        let mut rows = Rows::default();
        if let Some(entry) = table.data_files().max_by_key(|entry| entry.sequence) {
            let own = Arc::clone(&table);
            let deletes = self.files.compute(move || own.deletes()).await?;
            let deleted = self.files.deleted(&entry.file, &deletes.all(entry)).await?;
            let mut scan = self.files.scan(&entry.file, &table.columns, deleted).await?;
            while rows.count() < ROWS && scan.fill(&mut rows, 1).await? {}
        }
        let columns = Arc::clone(&table.columns);
        let preview = self.files.compute(move || describe(&columns, &rows)).await;
        let mut state = handle.state.lock();
        // A commit may have erased these rows meanwhile.
        if state.table.as_ref().is_some_and(|current| Arc::ptr_eq(current, &table)) {
            state.preview = Some(preview.clone());
        }
        Ok(preview)
    }
}

fn describe(columns: &Columns, rows: &Rows) -> Preview {
    let row = |at| columns.fields.iter().map(|column| text(rows.cell(column, at))).collect();
    let types =
        columns.fields.iter().map(|one| (one.name.clone(), shortened(&one.ty.describe(), TYPE_CHARS_MAX)));
    Preview { columns: types.collect(), rows: (0..rows.count().min(ROWS)).map(row).collect() }
}

fn text(cell: Cell) -> Option<String> {
    let text = match cell {
        Cell::Null => return None,
        Cell::Binary(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        other => other.text(),
    };
    Some(shortened(&text, VALUE_CHARS_MAX))
}

fn shortened(text: &str, chars_max: usize) -> String {
    format!("{text:.chars_max$}{}", if text.chars().nth(chars_max).is_some() { "..." } else { "" })
}
