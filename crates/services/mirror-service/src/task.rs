//! A mirror under the supervisor. Each run has a new [`Mirror`], so none of its state outlives a panic.

use std::future::pending;
use std::sync::Arc;

use chronik_broker_core::coordinators::Coordinators;
use chronik_broker_core::supervisor::{Context, Run, Task};
use chronik_types::lock::Mutex;

use crate::mirror::{Mirror, View};
use crate::{coordinator, copy, follow};

pub(crate) struct MirrorTask {
    coordinators: Arc<Coordinators>,
    state: Mutex<TaskState>,
}

struct TaskState {
    view: View,
    /// The mirror of the latest run. It is kept between two runs, so that requests wait for the mirror instead of
    /// bypassing it.
    mirror: Option<Arc<Mirror>>,
}

impl MirrorTask {
    pub(crate) fn new(coordinators: &Arc<Coordinators>, view: View) -> MirrorTask {
        MirrorTask {
            coordinators: Arc::clone(coordinators),
            state: Mutex::new(TaskState { view, mirror: None }),
        }
    }

    pub(crate) fn mirror(&self) -> Arc<Mirror> {
        self.state
            .lock()
            .mirror
            .clone()
            .expect("the supervisor shows a task only after its first run is made")
    }

    pub(crate) fn follow(&self, view: View) {
        let mut state = self.state.lock();
        if let Some(mirror) = &state.mirror {
            mirror.follow(view.clone());
        }
        state.view = view;
    }
}

impl Task for MirrorTask {
    fn run(self: Arc<Self>, context: Context) -> Run {
        let mut state = self.state.lock();
        let mirror = Mirror::new(&self.coordinators, state.view.clone(), context);
        if let Some(former) = state.mirror.replace(Arc::clone(&mirror)) {
            former.end();
        }
        Box::pin(async move {
            mirror.tasks.spawn(copy::run(Arc::clone(&mirror)));
            mirror.tasks.spawn(follow::run(Arc::clone(&mirror)));
            mirror.tasks.spawn(coordinator::run(Arc::clone(&mirror)));
            pending().await
        })
    }
}

impl Drop for MirrorTask {
    fn drop(&mut self) {
        if let Some(mirror) = &self.state.get_mut().mirror {
            mirror.end();
        }
    }
}
