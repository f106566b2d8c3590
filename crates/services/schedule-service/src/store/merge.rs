//! Reads the tables and the buffer as one sequence, in the order of delivery.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use chronik_calls::headers::Position;
use chronik_types::SortedMap;

use super::entry::Entry;
use super::log::{Fault, Log};
use super::table::Table;

/// The memtable: the entries that are in no table yet.
pub(super) type Buffer = SortedMap<Position, Box<[u8]>>;

/// One pass, which consumes the tables' entries and leaves the buffer as it is.
pub(super) struct Merge<'a> {
    pub(super) tables: &'a mut [Table],
    pub(super) buffer: &'a Buffer,
    /// The position at which the merge begins in the buffer.
    pub(super) from: Position,
    pub(super) due_ms_max: i64,
    /// The most entries to visit, including cancelled ones.
    pub(super) count_max: usize,
    /// The memory for caching each table's current block. A block that does not fit is read again for each entry.
    pub(super) heads_bytes_max: usize,
    /// The position of the last entry that was taken, or skipped as cancelled.
    pub(super) last: Option<Position>,
}

impl Merge<'_> {
    /// Calls `take` for each pending record, and stops before the first for which it returns false. `last` is valid
    /// after an error too.
    pub(super) async fn run(
        &mut self,
        log: &impl Log,
        mut take: impl FnMut(Entry<'_>) -> bool + Send,
    ) -> Result<(), Fault> {
        let due_ms_max = self.due_ms_max;
        let heap_entry = |at: usize, table: &Table| {
            (!table.is_exhausted() && table.next.due_ms <= due_ms_max).then_some(Reverse((table.next, at)))
        };
        let mut heap: BinaryHeap<_> =
            self.tables.iter().enumerate().filter_map(|(at, table)| heap_entry(at, table)).collect();
        let mut buffered = self.buffer.range(self.from..).peekable();
        let mut held: usize = self.tables.iter().map(|table| table.head_bytes).sum();
        let mut visited = Vec::new();
        for _ in 0..self.count_max {
            let firsts = [heap.peek().map(|top| top.0.0), buffered.peek().map(|(position, _)| **position)];
            let first = firsts.into_iter().flatten().min();
            let Some(position) = first.filter(|first| first.due_ms <= due_ms_max) else { break };
            let mut loaded = 0;
            // Load every table that may begin at this position: a record and its tombstone have the same one. For a
            // table that is not loaded, `next` is only a lower bound.
            while let Some(&Reverse((_, at))) = heap.peek().filter(|top| top.0.0 == position) {
                heap.pop();
                held -= self.tables[at].head_bytes;
                self.tables[at].load(log).await?;
                let table = &mut self.tables[at];
                // Just after the store has been loaded, all tables may have the same lower bound, and are then all read
                // here. Unload those that begin later if the cache is full.
                if table.next != position && held + loaded + table.head_bytes > self.heads_bytes_max {
                    table.unload();
                }
                loaded += table.head_bytes;
                visited.push(at);
            }
            let own =
                buffered.next_if(|(next, _)| **next == position).and_then(|(_, bytes)| Entry::first(bytes));
            let here = visited.iter().map(|at| &self.tables[*at]).filter(|table| table.next == position);
            let found = here.filter_map(Table::first).chain(own).max_by_key(|entry| entry.is_tombstone());
            if let Some(entry) = found {
                if !entry.is_tombstone() && !take(entry) {
                    break;
                }
                self.last = Some(position);
            }
            for at in visited.drain(..) {
                let table = &mut self.tables[at];
                if table.next == position && !table.is_exhausted() {
                    table.advance();
                }
                if held + table.head_bytes > self.heads_bytes_max {
                    table.unload();
                }
                held += table.head_bytes;
                heap.extend(heap_entry(at, table));
            }
        }
        Ok(())
    }
}
