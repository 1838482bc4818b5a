//! Types of messages.

use control::JoiningEnd;
use control::ca::JoinSecret;
use formats::{DecodeError, EncodeError, Format, Unknown};
use model::spec::Availability;
use serde::{Deserialize, Serialize};

use crate::blobs::{BlobPart, BlobPurpose};
use crate::credentials::Chain;
use crate::error::Denied;
use crate::session::{FromManager, FromNode};
use crate::task_logs::{LogEvent, LogPurpose};
use crate::tunnel::{TunnelPart, TunnelPurpose};

/// A message between nodes.
pub trait Message: Sized {
    /// Name of its type in the schemas of the formats.
    const NAME: &str;

    /// Encodes the message.
    ///
    /// # Errors
    /// When the format cannot express it.
    fn encode(&self, format: Format, unknown: Unknown) -> Result<Vec<u8>, EncodeError>;

    /// Decodes a message.
    ///
    /// # Errors
    /// When the data is something else.
    fn decode(format: Format, data: &[u8]) -> Result<Self, DecodeError>;
}

/// The methods are neither generic nor inlined: serde's code for each message is compiled here, and not again in each
/// crate that sends or receives it.
macro_rules! messages {
    ($($name:ident),* $(,)?) => {$(
        impl $crate::message::Message for $name {
            const NAME: &str = stringify!($name);

            #[inline(never)]
            fn encode(
                &self,
                format: formats::Format,
                unknown: formats::Unknown,
            ) -> Result<Vec<u8>, formats::EncodeError> {
                formats::encode(format, Self::NAME, self, unknown)
            }

            #[inline(never)]
            fn decode(format: formats::Format, data: &[u8]) -> Result<Self, formats::DecodeError> {
                formats::decode(format, Self::NAME, data)
            }
        }
    )*};
}
pub(crate) use messages;

messages!(
    FromNode,
    FromManager,
    Application,
    CertificateAnswer,
    Greeting,
    LogPurpose,
    LogEvent,
    BlobPurpose,
    BlobPart,
    TunnelPurpose,
    TunnelPart,
);

/// A manager's first message: whether it accepts the client.
pub(crate) type Greeting = Result<(), Denied>;

/// Request for a certificate.
#[derive(Serialize, Deserialize)]
pub(crate) struct Application {
    /// Of a joining node.
    pub(crate) secret: Option<JoinSecret>,
    /// Certificate signing request (PKCS #10).
    pub(crate) request: Vec<u8>,
    /// Of a joining node.
    #[serde(default)]
    pub(crate) availability: Availability,
    /// Of a joining node.
    #[serde(default)]
    pub(crate) end: Option<JoiningEnd>,
}

/// The certificate with its chain.
pub(crate) type CertificateAnswer = Result<Chain, Denied>;

#[cfg(test)]
mod tests {
    use formats::{Schema, Tracer};
    use serde::de::DeserializeOwned;

    use super::*;
    use crate::volumes::{VolumeAnswer, VolumeRequest};

    #[test]
    fn types_are_those_of_the_newest_format() {
        fn add<T: Message + DeserializeOwned>(tracer: &mut Tracer) {
            tracer.add::<T>(T::NAME).unwrap();
        }
        let texts = [
            "subnet", "range", "pools", "subnets", "from", "blocks", "trusted",
        ];
        let mut tracer = Tracer::new(&texts.map(|field| (field, "10.0.0.0/8")));
        add::<FromNode>(&mut tracer);
        add::<FromManager>(&mut tracer);
        add::<Application>(&mut tracer);
        add::<CertificateAnswer>(&mut tracer);
        add::<Greeting>(&mut tracer);
        add::<LogPurpose>(&mut tracer);
        add::<LogEvent>(&mut tracer);
        add::<BlobPurpose>(&mut tracer);
        add::<BlobPart>(&mut tracer);
        add::<TunnelPurpose>(&mut tracer);
        add::<TunnelPart>(&mut tracer);
        add::<VolumeRequest>(&mut tracer);
        add::<VolumeAnswer>(&mut tracer);
        let changed = tracer.finish().beyond(Schema::of(Format::NEWEST).unwrap());
        assert!(changed.is_empty(), "{}{changed}", formats::HOW_TO_RECORD);
    }
}
