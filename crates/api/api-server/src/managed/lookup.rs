//! Lookups of tags for new commands. A failed one refuses the command: the tasks would run an old image, or none.

use api::cluster::ServiceSpec;
use images::{Credentials, Name};
use model::chain;
use workloads::images::Images;

use crate::refusal::Refusal;

/// The label in which `docker stack` keeps the image as the file names it.
const IMAGE_LABEL: &str = "com.docker.stack.image";

/// The name with its digest, and a warning if the image is that of a worker.
pub(super) async fn pin(
    images: Images,
    name: Name,
    login: Option<Credentials>,
) -> Result<(String, Option<String>), Refusal> {
    match images.look_up(&name, login.as_ref()).await {
        Ok((digest, warning)) => Ok((name.at(&digest).short(), warning)),
        Err(error) => Err(Refusal::Unusable(format!(
            "the lookup of image {} failed: {}; correct the name, send a login with --with-registry-auth, load the image on a \
             manager, or state its digest",
            name.short(),
            chain(&error)
        ))),
    }
}

/// Whether an update shows that a lookup by Docker's client has failed.
///
/// The client only warns of that, and sends the bare tag, as it does without a lookup. But `docker stack deploy` sends the present
/// digest of an unchanged image unless it has asked for a new one. `docker service update --no-resolve-image` keeps the platforms.
pub(super) fn has_client_failed(stated: &ServiceSpec, now: &model::spec::ServiceSpec) -> bool {
    let (Some(sent), Some(present)) = (&stated.task.container, &now.task.process.container) else {
        return false;
    };
    let in_file = stated.labels.get(IMAGE_LABEL);
    in_file.is_some()
        && in_file == now.labels.get(IMAGE_LABEL)
        && stated.task.placement.platforms.is_empty()
        && drops_digest(&present.image, &sent.image)
}

fn drops_digest(present: &str, sent: &str) -> bool {
    let (Ok(present), Ok(sent)) = (present.parse::<Name>(), sent.parse::<Name>()) else {
        return false;
    };
    sent.digest().is_none()
        && present
            .digest()
            .is_some_and(|digest| sent.at(&digest) == present)
}
