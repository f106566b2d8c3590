//! Finds the active controller and the security protocol of the controller listener, which may differ from the
//! brokers'.

use chronik_config::SecurityProtocol;
use chronik_wire::messages::DescribeClusterRequest;

use super::{Address, Client, Error, Owner};

const DESCRIBE_VERSION_MAX: i16 = 1;
/// `EndpointType.CONTROLLER` (KIP-919).
const CONTROLLERS: i8 = 2;

impl Client {
    /// Asks a controller for the address of the active controller.
    ///
    /// # Errors
    /// The controller does not answer or refuses, or none is active within the client's timeout.
    pub fn active_controller(&mut self) -> Result<Address, Error> {
        self.retry(|client| {
            let request = DescribeClusterRequest { endpoint_type: CONTROLLERS, ..Default::default() };
            let response = client.call_any(DESCRIBE_VERSION_MAX, |_| request)?;
            Error::check("the controllers", response.error_code, response.error_message.as_deref())?;
            let active = response.brokers.iter().find(|node| node.broker_id == response.controller_id);
            let active = active.ok_or_else(|| Error::NoLeader { subject: "the quorum".into() })?;
            Ok(Address { host: active.host.to_string(), port: active.port as u16 })
        })
    }

    /// Reads the security protocol of a controller listener from a broker's configuration. Returns `None` if that
    /// fails.
    pub fn controller_protocol(&mut self, listener: &str) -> Option<SecurityProtocol> {
        let broker = Owner::Broker(*self.brokers().ok()?.first()?);
        let settings = self.settings_of(&[broker], Some(&["listener.security.protocol.map"])).ok()?;
        let map = settings.into_iter().flatten().next()?.value?;
        let mut entries = map.split(',').filter_map(|entry| entry.split_once(':'));
        let (_, protocol) = entries.find(|(name, _)| name.trim().eq_ignore_ascii_case(listener))?;
        SecurityProtocol::from_name(protocol.trim())
    }
}
