//! Builds of images.

use api::cluster::Container;
use api::{BuildLimits, BuildSpec};

use super::Lowering;
use super::container::add_hosts_and_limits;
use crate::deployment::Build;
use crate::problem::Result;
use crate::tree::Node;

impl Lowering<'_> {
    pub(super) fn build(&mut self, service: &Node, image: String) -> Result<Option<Build>> {
        let node = &service["build"];
        let Some(context) = node["context"].text() else {
            return Ok(None);
        };
        if !context.starts_with('/') {
            return Err(node["context"].unsupported("the context", "clone or download it first"));
        }
        if !["", "default", "bridge", "host", "none"].contains(&node["network"].as_str()) {
            return Err(node["network"].expected("network", "default, host or none"));
        }
        let platforms = node["platforms"].items();
        if platforms.len() > 1 {
            self.ignore(
                &node["platforms"],
                "platforms",
                "a node builds only for its own platform",
            );
        }
        let platform = match platforms {
            [only] if !service.has("platform") => only,
            _ => &service["platform"],
        };
        let mut parsed = Container::default();
        add_hosts_and_limits(&mut parsed, node)?;
        let ulimits = parsed.ulimits.into_iter();
        let ulimits =
            ulimits.map(|(name, it)| (name, (it.soft.cast_signed(), it.hard.cast_signed())));
        let spec = BuildSpec {
            tags: [vec![image], node["tags"].texts()].concat(),
            dockerfile: node["dockerfile"].stated(),
            arguments: node["args"].pairs(),
            labels: node["labels"].pairs(),
            target: node["target"].stated(),
            skips_cache: node["no_cache"].is_true(),
            pulls: node["pull"].is_true(),
            platform: platform.stated(),
            is_offline: node["network"].as_str() == "none",
            has_host_network: node["network"].as_str() == "host",
            gateway_hosts: parsed.gateway_hosts,
            hosts: parsed
                .hosts
                .into_iter()
                .map(|it| (it.name, it.address))
                .collect(),
            limits: BuildLimits {
                shm_bytes: node["shm_size"].integer(),
                ulimits: ulimits.collect(),
                ..BuildLimits::default()
            },
            ..BuildSpec::default()
        };
        Ok(Some(Build {
            context: context.into(),
            spec,
            inline: node["dockerfile_inline"].stated(),
            has_image: service["image"].stated().is_some(),
        }))
    }
}
