//! Writes rows to new Parquet files. One file is open at a time, and its row groups are sent as they are encoded.

use std::sync::Arc;

use chronik_config::TableMode;
use chronik_runtime::store::{Pending, Upload};
use chronik_table::columns::{ColumnId, Columns};
use chronik_table::manifest::{Content, DataFile, PartitionValue};
use chronik_table::names::Namer;
use chronik_table::parquet::FileWriter;
use chronik_table::rows::Rows;
use chronik_table::table::Table;
use chronik_table::upsert::Hasher;
use futures_util::future::try_join_all;

use crate::files::{CONCURRENT_REQUESTS, Files};
use crate::{Failure, Tables};

/// A file of this size gets no further row group.
const FILE_BYTES_MAX: u64 = 256 << 20;
/// Files up to this size are uploaded concurrently. After a larger one, the writer waits for all uploads.
const SMALL_BYTES: u64 = 1 << 20;

/// The new files of a commit.
pub(crate) struct Output<'a> {
    files: &'a Files,
    namer: Namer,
    content: Content,
    timestamps: ColumnId,
    /// For the data files of an upsert table, which have an index of their keys.
    hasher: Option<Hasher>,
    open: Option<Open>,
    sending: Vec<Pending<'static, ()>>,
    written: Vec<DataFile>,
}

struct Open {
    path: String,
    partition: PartitionValue,
    writer: FileWriter,
    upload: Box<dyn Upload>,
}

impl<'a> Output<'a> {
    /// Begins files for the next commit to `table`.
    pub(crate) fn new(tables: &'a Tables, table: &Table, content: Content) -> Output<'a> {
        let namer = table.namer(tables.env().random());
        let timestamps = table.timestamps;
        Output {
            files: &tables.files,
            namer,
            content,
            timestamps,
            hasher: (table.mode == TableMode::Upsert && content == Content::Data).then(|| table.hasher()),
            open: None,
            sending: Vec::new(),
            written: Vec::new(),
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.written.len()
    }

    /// Adds a row group to the open file if that file has this partition and these columns and is not full, and
    /// otherwise to a new file.
    pub(crate) async fn write(
        &mut self,
        partition: PartitionValue,
        columns: &Arc<Columns>,
        rows: Rows,
    ) -> Result<(), Failure> {
        if rows.count() == 0 {
            return Ok(());
        }
        let goes_on = |open: &Open| {
            open.partition == partition
                && open.writer.columns() == columns
                && open.writer.size_bytes() < FILE_BYTES_MAX
        };
        if !self.open.as_ref().is_some_and(goes_on) {
            self.close().await?;
        }
        let (writer, sent) = self.open.take().map(|open| (open.writer, (open.path, open.upload))).unzip();
        let columns = Arc::clone(columns);
        let hasher = self.hasher;
        let encode = move || {
            let begin = || FileWriter::new(&columns, &rows).map(|writer| writer.indexed(hasher));
            let mut writer = writer.map_or_else(begin, Ok)?;
            writer.write(rows).map(|bytes| (writer, bytes))
        };
        let (writer, bytes) = self.files.compute(encode).await?;
        let (path, mut upload) = match sent {
            Some(sent) => sent,
            None => {
                let path = self.namer.data();
                let upload = self.files.store.put(self.files.key(&path)?, bytes.len() as u64);
                (path, upload)
            }
        };
        upload.write(bytes).await?;
        self.open = Some(Open { path, partition, writer, upload });
        Ok(())
    }

    /// Ends the open file.
    pub(crate) async fn close(&mut self) -> Result<(), Failure> {
        let Some(Open { path, partition, writer, mut upload }) = self.open.take() else { return Ok(()) };
        let (bytes, written) = self.files.compute(move || writer.finish()).await?;
        upload.write(bytes).await?;
        self.sending.push(upload.finish());
        self.written.push(DataFile::new(self.content, path, partition, &written, self.timestamps));
        if written.size_bytes > SMALL_BYTES || self.sending.len() == CONCURRENT_REQUESTS {
            try_join_all(std::mem::take(&mut self.sending)).await?;
        }
        Ok(())
    }

    /// Returns the files in the order of their rows, once all are durable.
    pub(crate) async fn finish(mut self) -> Result<Vec<DataFile>, Failure> {
        self.close().await?;
        try_join_all(self.sending).await?;
        Ok(self.written)
    }
}
