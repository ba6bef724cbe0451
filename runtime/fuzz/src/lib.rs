//! Code that the fuzz targets share.

use tepui_mesos::convert;
use tepui_mesos::reflect::Message;
use tepui_mesos::v1::{agent, executor, master, scheduler};

/// A codec for messages.
pub trait Codec {
    /// Decodes a message; `None` if the bytes are invalid.
    fn decode<M: Message>(bytes: &[u8]) -> Option<M>;
    /// Encodes a message.
    fn encode<M: Message>(message: &M) -> Vec<u8>;
}

/// Decodes the bytes as every kind of body that clients can send.
pub fn bodies<C: Codec>(bytes: &[u8]) {
    if let Some(call) = check::<C, scheduler::Call>(bytes) {
        let _ = convert::scheduler::call_to_core(&call);
    }
    if let Some(call) = check::<C, executor::Call>(bytes) {
        let _ = convert::executor::call_to_core(&call);
    }
    check::<C, master::Call>(bytes);
    check::<C, agent::Call>(bytes);
    check::<C, master::Response>(bytes);
}

fn check<C: Codec, M: Message>(bytes: &[u8]) -> Option<M> {
    let message: M = C::decode(bytes)?;
    let written = C::encode(&message);
    let back: M = C::decode(&written).expect("what we write is what we read");
    // Compare the bytes, since NaN is not equal to itself.
    assert_eq!(C::encode(&back), written);
    Some(message)
}

/// The input itself if its first byte is odd, and else `valid` with the input's bits flipped. A
/// search would hardly find a valid input that has keys and signatures.
pub fn near(valid: &[u8], input: &[u8]) -> Vec<u8> {
    let (first, rest) = input.split_first().unwrap_or((&0, &[]));
    if first % 2 == 1 {
        return rest.to_vec();
    }
    let flips = rest.iter().chain(std::iter::repeat(&0));
    valid
        .iter()
        .zip(flips)
        .map(|(byte, flip)| byte ^ flip)
        .collect()
}
