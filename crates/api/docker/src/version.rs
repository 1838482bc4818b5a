//! Differences between versions of the API.
//!
//! Fields of requests are applied in all versions: dropping those of later ones would ignore them in silence. Answers get the fields
//! that later versions have removed or changed. New fields of answers are there for all clients, which ignore them.

use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue};
use serde_json::{Value, json};

use crate::stream::content_type;

/// Version of the API that the client speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(pub(crate) (u32, u32));

impl Version {
    /// Before 1.42 all streams have one content type.
    pub(crate) fn adapt_response(self, headers: &mut HeaderMap) {
        if self.is_before(42)
            && headers
                .get(CONTENT_TYPE)
                .is_some_and(|it| it == content_type(false))
        {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type(true)));
        }
    }

    pub(crate) const fn is_before(self, minor: u32) -> bool {
        self.0.0 == 1 && self.0.1 < minor
    }

    /// An entry in the list of images.
    pub(crate) fn adapt_image_summary(self, image: &mut Value) {
        if self.is_before(43) && image["RepoTags"] == json!([]) && image["RepoDigests"] == json!([])
        {
            image["RepoTags"] = json!(["<none>:<none>"]);
            image["RepoDigests"] = json!(["<none>@<none>"]);
        }
        if self.is_before(44) {
            image["VirtualSize"] = image["Size"].clone();
        }
    }

    /// The answer to `docker image inspect`.
    pub(crate) fn adapt_image(self, image: &mut Value) {
        // Settings of containers, which no image has.
        let unused = json!({
            "Hostname": "", "Domainname": "", "AttachStdin": false, "AttachStdout": false, "AttachStderr": false, "Tty": false,
            "OpenStdin": false, "StdinOnce": false, "Image": "", "OnBuild": null,
        });
        if self.is_before(44) {
            image["VirtualSize"] = image["Size"].clone();
        }
        if self.is_before(45) {
            let empty = json!({"User": "", "Env": null, "Cmd": null, "Volumes": null, "WorkingDir": "", "Entrypoint": null, "Labels": null});
            extend(image, json!({"Container": "", "ContainerConfig": empty}));
            extend(&mut image["ContainerConfig"], unused.clone());
        }
        if self.is_before(50) {
            extend(&mut image["Config"], unused);
        }
    }

    /// The answer to `docker container inspect`.
    pub(crate) fn adapt_container(self, container: &mut Value) {
        if self.is_before(42) {
            let limits = json!({"KernelMemory": 0, "KernelMemoryTCP": 0});
            extend(&mut container["HostConfig"], limits);
        }
    }

    /// The answer to `docker info`.
    pub(crate) fn adapt_info(self, info: &mut Value) {
        if self.is_before(25) {
            extend(
                info,
                json!({"ExecutionDriver": "<not supported>", "SecurityOptions": ["seccomp"]}),
            );
        }
        if self.is_before(42) {
            extend(
                info,
                json!({"KernelMemory": false, "KernelMemoryTCP": false}),
            );
        }
        if self.is_before(47) {
            let exempt = json!({"AllowNondistributableArtifactsCIDRs": [], "AllowNondistributableArtifactsHostnames": []});
            extend(&mut info["RegistryConfig"], exempt);
        }
        if self.is_before(49) {
            for part in ["ContainerdCommit", "RuncCommit", "InitCommit"] {
                info[part]["Expected"] = info[part]["ID"].clone();
            }
        }
        if self.is_before(50) {
            extend(
                info,
                json!({"BridgeNfIptables": false, "BridgeNfIp6tables": false}),
            );
        }
    }

    /// The answer to `docker system df`.
    pub(crate) fn adapt_usage(self, usage: &mut Value) {
        if self.is_before(42) {
            usage["BuilderSize"] = json!(0);
        }
    }

    /// Whether the list of networks has their containers.
    pub(crate) const fn lists_endpoints(self) -> bool {
        self.is_before(28)
    }

    /// Whether `volume prune` removes volumes with a name without being told to.
    pub(crate) const fn prunes_named_volumes(self) -> bool {
        self.is_before(42)
    }
}

/// Sets fields of an object.
fn extend(object: &mut Value, fields: Value) {
    if let (Some(object), Value::Object(fields)) = (object.as_object_mut(), fields) {
        object.extend(fields);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_fields_of_images_are_there_up_to_their_last_version() {
        let listed = |minor| {
            let mut image = json!({"RepoTags": [], "RepoDigests": [], "Size": 7});
            Version((1, minor)).adapt_image_summary(&mut image);
            (image["RepoTags"].take(), image["VirtualSize"].take())
        };
        assert_eq!(listed(42), (json!(["<none>:<none>"]), json!(7)));
        assert_eq!(listed(43), (json!([]), json!(7)));
        assert_eq!(listed(44), (json!([]), Value::Null));
    }

    #[test]
    fn the_newest_version_gets_answers_as_they_are() {
        let adapters = [
            Version::adapt_image_summary,
            Version::adapt_image,
            Version::adapt_container,
            Version::adapt_info,
            Version::adapt_usage,
        ];
        let answer = json!({"RepoTags": [], "RepoDigests": [], "Config": {}, "HostConfig": {}, "RegistryConfig": {}});
        for adapt in adapters {
            let (mut newest, mut oldest) = (answer.clone(), answer.clone());
            adapt(Version(crate::server::NEWEST), &mut newest);
            adapt(Version((1, 24)), &mut oldest);
            assert_eq!(newest, answer);
            assert_ne!(oldest, answer);
        }
    }
}
