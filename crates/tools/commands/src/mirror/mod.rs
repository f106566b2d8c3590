//! `chronik mirror`: commands for topics that are copies of another cluster's.

mod change;
mod cutover;
mod define;
mod describe;
mod recover;
mod selection;
mod start;
mod stop;
mod verify;

crate::subcommands! {
    /// Try a source and its topics, and say what would not follow; exit code 0 if they can be mirrored
    Check(define::Check) => define::check,
    /// Create a mirror: a named connection to a source cluster
    Create(define::Arguments) => define::create,
    /// Change a mirror's address, login or settings
    Alter(define::Arguments) => define::alter,
    /// Begin to copy topics with their offsets; they are read-only here
    Start(start::Arguments) => start::run,
    /// List the mirrors with their lag
    List(describe::List) => describe::list,
    /// Show each topic's state and lag, the groups, and what has failed
    Describe(describe::Arguments) => describe::run,
    /// Name all that the source has and this cluster lacks; exit code 0 if nothing stays behind
    Verify(verify::Arguments) => verify::run,
    /// Stop copying for a while; the topics stay read-only
    Pause(selection::Selection) => change::pause,
    /// Copy paused topics again; topics named with --topic also stop forwarding
    Resume(selection::Selection) => change::resume,
    /// Accept producers here and pass their records to the source, so that they can move one by one
    Forward(selection::Selection) => change::forward,
    /// Verify the topics, close them at the source, copy the rest, and take writes here; nothing is lost
    Cutover(cutover::Arguments) => cutover::run,
    /// Fail over: take writes here at once, without the source; what is not yet copied is lost
    Stop(stop::Arguments) => stop::run,
    /// Let failed partitions follow the source again
    Recover(recover::Arguments) => recover::run,
    /// Delete a mirror that fills no topic any more; its topics stay
    Delete(change::Delete) => change::delete,
}
