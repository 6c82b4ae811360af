//! `max.connections` of each listener, and `max.connection.creation.rate`.

use std::{collections::BTreeMap, rc::Rc};

use seedlog_core::{broker::Broker, config::broker_keys, time::Instant};

/// Counts a connection towards its listener until it is dropped.
pub(super) type Permit = Rc<()>;

#[derive(Debug, Default)]
pub(super) struct ListenerLimits {
    /// By listener index; `None` is the whole broker.
    scopes: BTreeMap<Option<u16>, Scope>,
}

#[derive(Debug, Default)]
struct Scope {
    permits: Permit,
    /// The end of the current second, and the connections accepted in it.
    window: (Instant, usize),
}

impl ListenerLimits {
    /// Returns the setting that keeps a listener from accepting. Broker-wide limits do not apply to inter-node listeners.
    pub(super) fn reached(
        &mut self,
        broker: &Broker,
        (listener, is_of_nodes): (u16, bool),
        now: Instant,
    ) -> Option<&'static str> {
        let mut keys = [Some(listener)]
            .into_iter()
            .chain((!is_of_nodes).then_some(None));
        keys.find_map(|key| {
            let (scope, [connections, rate]) = (self.scope(key, now), broker.accept_limits(key));
            if key.is_some() && Rc::strong_count(&scope.permits) > connections {
                return Some("max.connections of the listener");
            }
            (scope.window.1 >= rate.max(1))
                .then_some(broker_keys::MAX_CONNECTION_CREATION_RATE.name())
        })
    }

    pub(super) fn on_accepted(
        &mut self,
        (listener, is_of_nodes): (u16, bool),
        now: Instant,
    ) -> Permit {
        self.scope(None, now).window.1 += usize::from(!is_of_nodes);
        let scope = self.scope(Some(listener), now);
        scope.window.1 += 1;
        Rc::clone(&scope.permits)
    }

    fn scope(&mut self, key: Option<u16>, now: Instant) -> &mut Scope {
        let scope = self.scopes.entry(key).or_default();
        if scope.window.0 <= now {
            scope.window = (now.plus_millis(1_000), 0);
        }
        scope
    }
}
