//! `chronik schedule cancel` and `deliver`.

use anyhow::{Result, ensure};
use chronik_admin::schedule::{Action, LISTED_MAX, NEVER, Schedule, Scheduled};
use chronik_admin::text::{counted, time};
use chronik_admin::view::schedules as view;
use chronik_admin::{Client, note, platform};
use chronik_types::Millis;
use serde_json::json;

use crate::Printer;
use crate::options::candidates::topics;
use crate::options::connect::Connect;
use crate::terminal::confirm::confirm;

#[derive(clap::Args)]
#[command(group = clap::ArgGroup::new("which").required(true))]
pub struct Selection {
    /// The schedule
    #[arg(add = topics())]
    topic: String,
    /// The record with this deliver-id, in each partition that has one
    #[arg(long, group = "which")]
    id: Option<String>,
    /// The record at this offset of --partition, as `schedule describe` shows it
    #[arg(long, group = "which", requires = "partition", value_parser = clap::value_parser!(i64).range(0..))]
    offset: Option<i64>,
    /// With --offset: when the record is due, as `schedule describe` shows it; needed only once retention has removed
    /// that offset from the log
    #[arg(long, requires = "offset", conflicts_with_all = ["id", "rejected"], value_name = "TIME", value_parser = time::moment)]
    due: Option<Millis>,
    /// The records that are rejected, up to 1000
    #[arg(long, group = "which")]
    rejected: bool,
    /// Only in this partition
    #[arg(long, short, value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Only show the records
    #[arg(long)]
    dry_run: bool,
}

#[derive(clap::Args)]
pub struct Cancellation {
    #[command(flatten)]
    selection: Selection,
    /// Do not ask before cancelling more than one record
    #[arg(long, short)]
    yes: bool,
}

pub fn cancel(
    Cancellation { selection, yes }: &Cancellation,
    connect: &Connect,
    printer: &mut Printer,
) -> Result<()> {
    selection.run(Action::Cancel, !yes, connect, printer)
}

pub fn deliver(selection: &Selection, connect: &Connect, printer: &mut Printer) -> Result<()> {
    selection.run(Action::Deliver, false, connect, printer)
}

impl Selection {
    fn run(&self, action: Action, asks: bool, connect: &Connect, printer: &mut Printer) -> Result<()> {
        let mut client = connect.client();
        let schedule = Schedule::named(&mut client, &self.topic)?;
        let target = &schedule.target;
        let records = self.find(&mut client, &schedule)?;
        let count = counted(records.len(), "record");
        if !self.dry_run {
            if asks && records.len() > 1 {
                confirm(&format!("{count} of {} will never reach {target}.", self.topic))?;
            }
            schedule.change(&client, action, &records)?;
        }
        let shown = view::records(&records);
        printer.document(
            &json!({ "name": self.topic, "target": target, "executed": !self.dry_run, "records": shown }),
        )?;
        printer.rows(&shown)?;
        printer.line(match (action, self.dry_run) {
            (Action::Cancel, true) => format!("would cancel {count}"),
            (Action::Cancel, false) => format!("cancelled {count}"),
            (Action::Deliver, true) => format!("would deliver {count} to {target} now"),
            (Action::Deliver, false) => format!("{count} will be delivered to {target} now"),
        })?;
        let now = platform::now();
        if action == Action::Cancel && !self.dry_run && records.iter().any(|one| one.record.due_ms <= now.0) {
            note!("warning: a record was due already, so it may have been delivered before it was cancelled");
        }
        if records.len() == LISTED_MAX {
            note!("more records may be rejected; run the command again");
        }
        Ok(())
    }

    fn find(&self, client: &mut Client, schedule: &Schedule) -> Result<Vec<Scheduled>> {
        let name = &self.topic;
        if let Some((partition, offset)) = self.partition.zip(self.offset) {
            return Ok(vec![schedule.at(client, partition, offset, self.due.map(|due| due.0))?]);
        }
        let (found, wanted) = match &self.id {
            Some(id) => {
                (schedule.with_id(client, self.partition, id)?, format!("with the id {id} is pending"))
            }
            None => (schedule.next(client, self.partition, NEVER, LISTED_MAX)?, "is rejected".to_owned()),
        };
        ensure!(!found.is_empty(), "no record {wanted} in {name}; see `chronik schedule describe {name}`");
        Ok(found)
    }
}
