//! Traces that real processes can follow, with what the model predicts for Kafka and for Chronik after each action.
//! `clients/run elections` runs them on both.
//!
//! The cluster settles after each action, so no result depends on a race. The traces are chosen greedily from many
//! random walks: each pick is the trace that adds the most kinds of step that are not covered yet.

use std::hash::BuildHasher;

use chronik_types::SortedSet;
use foldhash::quality::FixedState;
use serde_json::{Value, json};

use crate::model::{Disk, Model, ModelState, Scenario, Step, WRITES_MAX};
use crate::set::{BROKERS, Set};

const WALKS: usize = 60;
const ACTIONS: usize = 9;

/// A trace in JSON, and the kinds of step that it has.
type Trace = (Value, SortedSet<String>);

/// Returns `count` traces of the scenarios that have several replicas, and no Kafka broker.
pub fn choose(scenarios: &[Scenario], count: usize) -> Vec<Value> {
    let mut traces: Vec<Trace> = Vec::new();
    for &scenario in scenarios.iter().filter(|it| it.factor > 1 && it.kafka_brokers.is_empty()) {
        let mut models =
            [Scenario { kafka_brokers: BROKERS, ..scenario }, scenario].map(|it| Model::new(it, WRITES_MAX));
        for _ in 0..WALKS {
            traces.push(walk(&mut models, traces.len()));
        }
    }
    let mut seen = SortedSet::new();
    let next = || {
        let (trace, kinds) = traces.iter().max_by_key(|(_, kinds)| kinds.difference(&seen).count())?;
        seen.extend(kinds.iter().cloned());
        Some(trace.clone())
    };
    std::iter::from_fn(next).take(count).collect()
}

/// Takes the same random actions in the model of Kafka and in that of Chronik.
fn walk(models: &mut [Model; 2], seed: usize) -> Trace {
    let Scenario { has_elr, is_unclean, min_isr, factor, .. } = models[1].scenario;
    let mut states = [ModelState { is_kafka: true, ..models[0].initial }, models[1].initial];
    let mut steps = Vec::new();
    let mut kinds = SortedSet::new();
    for turn in 0..ACTIONS {
        let mut possible = actions(&models[0], &states[0]);
        possible.retain(|step| actions(&models[1], &states[1]).contains(step));
        let drawn = FixedState::default().hash_one((seed, turn)) as usize % possible.len();
        let action = if turn == 0 { Step::Write } else { possible[drawn] };
        let mut step = describe(action);
        for ((model, state), name) in models.iter_mut().zip(&mut states).zip(["kafka", "chronik"]) {
            let before = model.metadata(state);
            let acknowledged = state.history.acknowledged;
            *state = settle(model, *state, action);
            let now = model.metadata(state);
            let list = |set: Set| set.iter().collect::<Vec<_>>();
            let records = now.leader.map(|leader| list(state.logs[leader as usize].records));
            step[name] =
                json!({"leader": now.leader, "isr": list(now.isr), "elr": list(now.elr), "records": records});
            let sizes = (before.isr.len(), before.elr.len(), now.isr.len(), now.elr.len());
            let is_loss = !(acknowledged - state.history.acknowledged).is_empty();
            if before.leader.is_none() || now.leader.is_none() {
                let rules = (name, has_elr, is_unclean, now.leader.is_some());
                kinds.insert(format!("{rules:?} {} {} {sizes:?} {is_loss}", step["action"], step["disk"]));
            }
        }
        steps.push(step);
    }
    let replicas: Vec<_> = (1..=factor).collect();
    (
        json!({"elr": has_elr, "unclean": is_unclean, "min_isr": min_isr, "replicas": replicas, "steps": steps}),
        kinds,
    )
}

fn actions(model: &Model, state: &ModelState) -> Vec<Step> {
    let now = model.metadata(state);
    let replicas = now.replicas.set();
    let mut steps = Vec::new();
    if now.can_commit() && state.written < WRITES_MAX {
        steps.extend([Step::Write; 3]);
    }
    for id in (replicas & state.running).iter() {
        steps.extend([Step::Kill(Set::of(id)), Step::ShutDown(id)].repeat(2));
        steps.extend((state.copied.is_none() && now.isr.has(id)).then_some(Step::CopyDisk(id)));
    }
    for id in (replicas - state.running).iter() {
        // A broker mistakes an old copy for its intact disk only at the first start after the copy was made.
        steps.push(Step::Start(id, if state.copied == Some(id) { Disk::OldCopy } else { Disk::Intact }));
        steps.extend((state.copied != Some(id)).then_some(Step::Start(id, Disk::Empty)));
    }
    if now.leader.is_none() && !now.may_lead().is_empty() {
        steps.push(Step::ElectUnclean);
    }
    steps.push(Step::SetMinIsr(3 - now.min_isr));
    steps
}

/// Returns the state in which the cluster settles after an action.
fn settle(model: &mut Model, state: ModelState, action: Step) -> ModelState {
    let mut state = model.next(state, action).expect("the search finds no violation");
    loop {
        let mut steps = Vec::new();
        model.free_steps(&state, &mut steps);
        let creates_log =
            state.is_kafka || model.scenario.is_unclean || model.metadata(&state).leader.is_some();
        steps.retain(|step| match step {
            Step::Write | Step::Start(..) => false,
            Step::CreateLog(_) => creates_log,
            // Kafka's periodic elections are minutes apart.
            Step::Heartbeat(id) => !state.is_kafka || state.opening.has(*id),
            _ => true,
        });
        // Chronik assigns its replicas to directories before it asks to be unfenced. In Kafka the two race, and the
        // suite arranges this order.
        steps.sort_by_key(|step| !matches!(step, Step::CreateLog(_)));
        let mut next =
            steps.into_iter().map(|step| model.next(state, step).expect("the search finds no violation"));
        let Some(next) = next.find(|next| *next != state) else { return state };
        state = next;
    }
}

fn describe(action: Step) -> Value {
    match action {
        Step::Write => json!({"action": "write"}),
        Step::Kill(brokers) => json!({"action": "kill", "broker": brokers.last()}),
        Step::ShutDown(id) => json!({"action": "stop", "broker": id}),
        Step::CopyDisk(id) => json!({"action": "copy", "broker": id}),
        Step::Start(id, disk) => json!({"action": "start", "broker": id, "disk": format!("{disk:?}")}),
        Step::SetMinIsr(min_isr) => json!({"action": "min_isr", "value": min_isr}),
        Step::ElectUnclean => json!({"action": "elect"}),
        other => unreachable!("{other:?} is no action of a trace"),
    }
}
