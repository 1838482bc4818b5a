//! Types of messages.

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
use crate::volumes::{VolumeAnswer, VolumeRequest};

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
    ($($name:ident),* $(,)?) => {
        $(impl Message for $name {
            const NAME: &str = stringify!($name);

            #[inline(never)]
            fn encode(&self, format: Format, unknown: Unknown) -> Result<Vec<u8>, EncodeError> {
                formats::encode(format, Self::NAME, self, unknown)
            }

            #[inline(never)]
            fn decode(format: Format, data: &[u8]) -> Result<Self, DecodeError> {
                formats::decode(format, Self::NAME, data)
            }
        })*

        #[cfg(test)]
        fn trace_all(tracer: &mut formats::Tracer) {
            $(tracer.add::<$name>($name::NAME).unwrap();)*
        }
    };
}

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
    VolumeRequest,
    VolumeAnswer,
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
    /// Of a joining node, since format 6.
    #[serde(default)]
    pub(crate) availability: Availability,
}

/// The certificate with its chain.
pub(crate) type CertificateAnswer = Result<Chain, Denied>;

#[cfg(test)]
mod tests {
    use formats::{Schema, Tracer};

    use super::*;

    #[test]
    fn types_are_those_of_the_newest_format() {
        let texts = ["subnet", "range", "pools", "subnets", "from", "blocks"];
        let mut tracer = Tracer::new(&texts.map(|field| (field, "10.0.0.0/8")));
        trace_all(&mut tracer);
        let changed = tracer.finish().beyond(Schema::of(Format::NEWEST).unwrap());
        assert!(changed.is_empty(), "{}{changed}", formats::HOW_TO_RECORD);
    }
}
