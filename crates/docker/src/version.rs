//! Differences between versions of the API. As in Docker, answers have newer fields for all clients, which ignore them.

use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue};
use serde_json::Value;

use crate::stream::content_type;

/// Version of the API that the client speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Version(pub(crate) (u32, u32));

/// Fields of requests, with the minor version that has added them.
const ADDED: [(u32, &str); 7] = [
    (40, "TaskTemplate.ContainerSpec.Sysctls"),
    (40, "TaskTemplate.Placement.MaxReplicas"),
    (41, "TaskTemplate.ContainerSpec.Ulimits"),
    (44, "TaskTemplate.ContainerSpec.Healthcheck.StartInterval"),
    (44, "TaskTemplate.ContainerSpec.Privileges.Seccomp"),
    (44, "TaskTemplate.ContainerSpec.Privileges.AppArmor"),
    (46, "TaskTemplate.ContainerSpec.OomScoreAdj"),
];

impl Version {
    /// Removes the fields of later versions from a request. Capabilities, and fields that confine a container, stay.
    pub(crate) fn adapt_request(self, body: &mut Value) {
        for (_, path) in ADDED.iter().filter(|(minor, _)| self.0 < (1, *minor)) {
            let field = path.split('.').try_fold(&mut *body, |object, name| {
                let mut fields = object.as_object_mut()?.iter_mut();
                fields.find_map(|(key, value)| key.eq_ignore_ascii_case(name).then_some(value))
            });
            field.map(Value::take);
        }
    }

    /// Before 1.42 all streams have one content type.
    pub(crate) fn adapt_response(self, headers: &mut HeaderMap) {
        if self.0 < (1, 42)
            && headers
                .get(CONTENT_TYPE)
                .is_some_and(|it| it == content_type(false))
        {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type(true)));
        }
    }

    /// Whether `volume prune` removes volumes with a name without being told to.
    pub(crate) fn prunes_named_volumes(self) -> bool {
        self.0 < (1, 42)
    }
}
