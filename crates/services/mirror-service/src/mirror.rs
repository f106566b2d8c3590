//! One mirror on one broker: its source, its tasks, and what they share.

use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::cluster::{Cluster, ControllerRequest};
use chronik_broker_core::coordinators::Coordinators;
use chronik_broker_core::supervisor::{Context, Monitor, Problem};
use chronik_calls::Call;
use chronik_calls::mirror::Refusal;
use chronik_client::peers::Purpose;
use chronik_config::{MirrorConfig, MirrorState, MirroredTopic};
use chronik_metadata::image::MetadataImage;
use chronik_runtime::env::Env;
use chronik_runtime::metrics::Counter;
use chronik_runtime::tasks::Tasks;
use chronik_runtime::wait::{Changes, until};
use chronik_types::lock::Mutex;
use chronik_types::{ErrorCode, Name, NodeId, SortedMap};
use futures_util::future::join_all;

use crate::error::Error;
use crate::followed::Followed;
use crate::schemas::Comparison;
use crate::source::Source;
use crate::{copy, forward};

/// How long the controller, or another broker, may take to answer.
const TIMEOUT: Duration = Duration::from_secs(15);

/// The topics that a mirror is copying or has copied, by name.
pub(crate) type Topics = SortedMap<Name, MirroredTopic>;

/// A mirror's settings and topics, from a metadata image that this broker's partitions have already applied.
#[derive(Clone)]
pub(crate) struct View {
    pub(crate) image: Arc<MetadataImage>,
    pub(crate) config: Arc<MirrorConfig>,
    pub(crate) topics: Arc<Topics>,
}

impl View {
    /// Returns the names of the topics whose state is `wanted`.
    pub(crate) fn topics_in(&self, wanted: impl Fn(MirrorState) -> bool) -> Vec<Name> {
        self.topics.iter().filter(|(_, of)| wanted(of.state)).map(|(name, _)| Arc::clone(name)).collect()
    }
}

pub(crate) struct Mirror {
    pub(crate) name: Name,
    pub(crate) coordinators: Arc<Coordinators>,
    pub(crate) source: Source,
    /// The mirror's tasks. They end when the mirror is deleted, or its source address or client settings change.
    pub(crate) tasks: Arc<Tasks>,
    pub(crate) copies: Mutex<copy::Copies>,
    pub(crate) forwarded: Mutex<forward::Forwarded>,
    pub(crate) followed: Mutex<Followed>,
    pub(crate) schemas: Mutex<Arc<Comparison>>,
    pub(crate) copied_bytes: Counter,
    pub(crate) forwarded_bytes: Counter,
    view: Mutex<View>,
    changes: Changes,
    monitor: Arc<Monitor>,
}

impl Mirror {
    pub(crate) fn new(coordinators: &Arc<Coordinators>, view: View, context: Context) -> Arc<Mirror> {
        let Context { tasks, monitor } = context;
        Arc::new(Mirror {
            name: Arc::clone(&view.config.name),
            coordinators: Arc::clone(coordinators),
            source: Source::new(&coordinators.cluster, &tasks, &view.config),
            tasks,
            copies: Mutex::default(),
            forwarded: Mutex::default(),
            followed: Mutex::default(),
            schemas: Mutex::default(),
            copied_bytes: Counter::default(),
            forwarded_bytes: Counter::default(),
            view: Mutex::new(view),
            changes: Changes::default(),
            monitor,
        })
    }

    pub(crate) fn follow(&self, view: View) {
        self.source.expect_id(view.config.cluster_id.clone());
        *self.view.lock() = view;
        self.changes.notify();
    }

    /// Empties the mirror's view of its topics, which wakes everything that waits for one of them.
    pub(crate) fn end(&self) {
        self.follow(View { topics: Arc::default(), ..self.view() });
    }

    pub(crate) fn cluster(&self) -> &Arc<Cluster> {
        &self.coordinators.cluster
    }

    pub(crate) fn env(&self) -> &dyn Env {
        &*self.cluster().env
    }

    pub(crate) fn view(&self) -> View {
        self.view.lock().clone()
    }

    /// Waits until `find` returns a value. It is called with the current view, and again after every change.
    pub(crate) async fn until<T>(&self, mut find: impl FnMut(&View) -> Option<T>) -> T {
        until(|| self.changes.next(), || find(&self.view())).await
    }

    /// Reports the problem of an area of work, such as `acls`, or clears it with `None`.
    pub(crate) fn report(&self, area: &'static str, reason: Option<String>) {
        let problem = |reason| Problem::new(reason, format!("see `chronik mirror describe {}`", self.name));
        self.monitor.report(area, reason.map(problem));
    }

    pub(crate) fn problems(&self) -> SortedMap<String, String> {
        let problems = self.monitor.status().problems.into_iter();
        problems.map(|reported| (reported.area.to_owned(), reported.problem.reason)).collect()
    }

    /// Asks the controller for a change. Returns the topics for which it is refused.
    pub(crate) async fn change<C>(&self, call: C) -> Result<Vec<Refusal>, Error>
    where
        C: Call<Answer = Vec<Refusal>> + ControllerRequest,
    {
        let reply = self.cluster().ask_controller(Purpose::Forwarding, TIMEOUT, call).await;
        let answer = reply.map_or_else(|code| Err(code.into()), |reply| reply.result);
        answer.map_err(Error::Controller)
    }

    /// Has every broker that is not fenced carry out a step.
    pub(crate) async fn ask_all(&self, call: &impl Call<Answer = ()>) -> Result<(), Error> {
        let image = self.view().image;
        let brokers = image.state.brokers().filter(|broker| !broker.fenced);
        join_all(brokers.map(|broker| self.ask(broker.id, call))).await.into_iter().collect()
    }

    /// Asks a broker of this cluster.
    pub(crate) async fn ask<C: Call>(&self, broker: NodeId, call: &C) -> Result<C::Answer, Error> {
        // Calls that change state use a separate connection. They wait for status calls, and a connection answers in
        // order, so sharing one could deadlock.
        let user = if C::ROW.effect == chronik_calls::Effect::Changes {
            "mirror-coordinator"
        } else {
            "mirror-status"
        };
        let channel = self.cluster().channel_to(broker, Purpose::TopicRequests(user));
        let failed = |source| Error::Broker { broker, source };
        let channel = channel.ok_or_else(|| failed(ErrorCode::BrokerNotAvailable.into()))?;
        match channel.request(i16::MAX, TIMEOUT, call.clone()).await {
            Ok(reply) => reply.result.map_err(failed),
            Err(error) => Err(failed(chronik_calls::Refusal::new(error.code(), error.to_string()))),
        }
    }
}
