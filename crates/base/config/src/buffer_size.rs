//! The configured sizes of socket buffers.

use crate::setting::Setting;
use crate::{Kind, NetworkConfig, Value};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BufferSize {
    /// The key is unset, so the size depends on the connection's round-trip time.
    ByDistance,
    /// The key is negative, so the operating system chooses the size.
    System,
    Fixed(u32),
}

impl BufferSize {
    pub fn fixed(self) -> Option<u32> {
        if let BufferSize::Fixed(bytes) = self { Some(bytes) } else { None }
    }
}

impl Setting for BufferSize {
    const KINDS: &[Kind] = &[Kind::Int];

    fn of(value: Option<Value>) -> Self {
        let Some(number) = value.and_then(|value| value.as_integer()) else { return BufferSize::ByDistance };
        number.try_into().map_or(BufferSize::System, BufferSize::Fixed)
    }
}

impl NetworkConfig {
    /// Returns the socket buffer keys that are set to a fixed size, with their values.
    pub fn fixed_buffers(&self) -> Vec<(String, u64)> {
        let sizes = [
            ("socket.send.buffer.bytes", self.send_buffer),
            ("socket.receive.buffer.bytes", self.receive_buffer),
            ("replica.socket.receive.buffer.bytes", self.replica_receive_buffer),
        ];
        sizes.into_iter().filter_map(|(key, size)| Some((key.to_owned(), size.fixed()?.into()))).collect()
    }
}
