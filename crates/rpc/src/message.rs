//! Types of messages.

use control::ca::JoinSecret;
use model::spec::Availability;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::blobs::{BlobPart, BlobPurpose};
use crate::credentials::Chain;
use crate::error::Denied;
use crate::session::{FromManager, FromNode};
use crate::task_logs::{LogEvent, LogPurpose};
use crate::tunnel::{TunnelPart, TunnelPurpose};

/// A message, with the name of its type in the schemas of the formats.
pub trait Message: Serialize + DeserializeOwned {
    /// Name in the schemas.
    const NAME: &str;
}

impl Message for FromNode {
    const NAME: &str = "FromNode";
}

impl Message for FromManager {
    const NAME: &str = "FromManager";
}

impl Message for LogPurpose {
    const NAME: &str = "LogPurpose";
}

impl Message for LogEvent {
    const NAME: &str = "LogEvent";
}

impl Message for BlobPurpose {
    const NAME: &str = "BlobPurpose";
}

impl Message for BlobPart {
    const NAME: &str = "BlobPart";
}

impl Message for TunnelPurpose {
    const NAME: &str = "TunnelPurpose";
}

impl Message for TunnelPart {
    const NAME: &str = "TunnelPart";
}

/// A manager's first message: whether it accepts the client.
pub(crate) type Greeting = Result<(), Denied>;

impl Message for Greeting {
    const NAME: &str = "Greeting";
}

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

impl Message for Application {
    const NAME: &str = "Application";
}

/// The certificate with its chain.
pub(crate) type CertificateAnswer = Result<Chain, Denied>;

impl Message for CertificateAnswer {
    const NAME: &str = "CertificateAnswer";
}

#[cfg(test)]
mod tests {
    use formats::{Format, Schema, Tracer};

    use super::*;
    use crate::volumes::{VolumeAnswer, VolumeRequest};

    #[test]
    fn types_are_those_of_the_newest_format() {
        fn add<T: Message>(tracer: &mut Tracer) {
            tracer.add::<T>(T::NAME).unwrap();
        }
        let texts = ["subnet", "range", "pools", "subnets", "from", "blocks"];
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
