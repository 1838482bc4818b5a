//! Settings of the whole cluster.

use std::sync::Arc;

use formats::Format;
use model::NetworkName;
use model::spec::{ClusterSpec, Labels, NetworkSpec, Role, parse_name};

use super::edge::copy_settings;
use super::network::check_decryption;
use super::{CommandError, check_version, create_network};
use crate::allocator::Allocator;
use crate::ca::{JoinSecret, Signer};
use crate::draft::Draft;
use crate::encryption::automatic;
use crate::object::{Cluster, Kind, Network, Node};
use crate::state::{FindError, Refusal, State};

/// Creates the cluster with its first node, and the ingress network.
///
/// # Errors
/// When the settings are invalid, or there is a cluster.
pub fn create_cluster(
    draft: &mut Draft,
    cluster: Cluster,
    first: Node,
) -> Result<(), CommandError> {
    cluster.spec.check()?;
    if draft.cluster().is_some() {
        let (kind, name) = (Kind::Cluster, "default".to_owned());
        return Err(Refusal::NameTaken { kind, name }.into());
    }
    let pools: Vec<_> = cluster.spec.pools.iter().map(ToString::to_string).collect();
    draft.raise(first.description.newest_format().min(Format::NEWEST));
    copy_settings(draft, &cluster.spec)?;
    draft.put(cluster);
    draft.put(first);
    crate::restrictions::firewall::begin(draft);
    automatic::decide(draft);
    let ingress = create_network(
        draft,
        NetworkSpec {
            name: parse_name(NetworkName::INGRESS).expect("it is a name"),
            labels: Labels::new(),
            subnets: Vec::new(),
            ipv6: true,
            internal: false,
            attachable: false,
            ingress: true,
            mtu: None,
            vni: None,
            driver_options: Labels::new(),
        },
    )?;
    let has_room = |network: &Arc<Network>| Allocator::has_room(draft, network);
    if draft.get(ingress).is_some_and(has_room) {
        Ok(())
    } else {
        let pools = pools.join(", ");
        Err(CommandError::PoolsUsed { pools })
    }
}

/// Changes the cluster's settings.
///
/// # Errors
/// When the settings are invalid, one changes that nodes cannot change together, or a switch of encryption would cut
/// off tasks.
pub fn update_cluster(
    draft: &mut Draft,
    version: u64,
    mut spec: ClusterSpec,
) -> Result<(), CommandError> {
    spec.check()?;
    let cluster = existing(draft)?;
    let fixed = |spec: &ClusterSpec| (spec.pools.clone(), spec.subnet_length, spec.data_path_port);
    if fixed(&spec) != fixed(&cluster.spec) {
        return Err(CommandError::Fixed);
    }
    check_version(&*cluster, version)?;
    spec.encrypted = draft.would_encrypt(&spec);
    match (cluster.spec.encrypted, spec.encrypted) {
        (true, false) => check_decryption(draft)?,
        (false, true) => check_tunnels(draft)?,
        (true, true) | (false, false) => {}
    }
    copy_settings(draft, &spec)?;
    let key = draft.new_unlock_key();
    draft.change(cluster.id, |cluster: &mut Cluster| {
        let unlock = &mut cluster.trust.unlock;
        *unlock = spec.autolock.then(|| unlock.take().unwrap_or(key));
        cluster.spec = spec;
    });
    Ok(())
}

fn check_tunnels(state: &State) -> Result<(), CommandError> {
    if let Some((node, reason)) = state.nodes_without_tunnel().next() {
        let (node, reason) = (node.description.hostname.clone(), reason.to_owned());
        return Err(CommandError::NodeCannotEncrypt { node, reason });
    }
    match state.publisher_of(&state.tunnel_ports()) {
        Some((publisher, port)) => Err(CommandError::TunnelPortPublished { publisher, port }),
        None => Ok(()),
    }
}

/// Replaces the managers' unlock key.
///
/// # Errors
/// When managers are not locked.
pub fn rotate_unlock_key(draft: &mut Draft) -> Result<(), CommandError> {
    let cluster = existing(draft)?;
    if !cluster.spec.autolock {
        return Err(CommandError::NoLock);
    }
    let key = draft.new_unlock_key();
    draft.change(cluster.id, |cluster: &mut Cluster| {
        cluster.trust.unlock = Some(key);
    });
    Ok(())
}

/// Replaces the secret of a role's join token. Nodes that have joined stay.
///
/// # Errors
/// Without a cluster.
pub fn rotate_secret(draft: &mut Draft, role: Role) -> Result<(), CommandError> {
    let cluster = existing(draft)?.id;
    let secret = JoinSecret::new(draft.new_id().get());
    draft.change(cluster, |cluster: &mut Cluster| {
        let secrets = &mut cluster.trust.secrets;
        match role {
            Role::Worker => secrets.worker = secret,
            Role::Manager => secrets.manager = secret,
        }
    });
    Ok(())
}

/// Has another CA sign certificates from now on. It replaces the present one when all nodes have a certificate of it.
///
/// # Errors
/// Without a cluster.
pub fn replace_ca(draft: &mut Draft, next: Signer) -> Result<(), CommandError> {
    let cluster = existing(draft)?.id;
    draft.change(cluster, |cluster: &mut Cluster| {
        cluster.trust.next = Some(next)
    });
    Ok(())
}

pub(crate) fn existing(draft: &Draft) -> Result<Arc<Cluster>, FindError> {
    let (kind, text) = (Kind::Cluster, "default".to_owned());
    let cluster = draft.cluster().cloned();
    cluster.ok_or(FindError::NotFound { kind, text })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::Network;
    use crate::command::CommandErrorKind;
    use crate::testing::{World, cluster, node};

    #[test]
    fn a_cluster_begins_once_with_a_node_and_a_network_for_published_ports() {
        let mut world = World::default();
        let create = |draft: &mut Draft| create_cluster(draft, cluster(), node(1));
        world.ask(create).unwrap();
        assert_eq!(world.state.all::<Node>().count(), 1);
        assert!(
            world
                .state
                .named::<Network>("ingress")
                .unwrap()
                .spec
                .ingress
        );
        let refusal = world.refusal(create);
        let text = "cluster default already exists".to_owned();
        assert_eq!(refusal, (CommandErrorKind::AlreadyExists, text));
    }

    #[test]
    fn a_cluster_becomes_what_its_spec_says() {
        let mut world = World::with_nodes(0);
        let cluster = world.state.cluster().unwrap().clone();
        let mut spec = cluster.spec.clone();
        spec.task_history = 1;
        let update = |draft: &mut Draft| update_cluster(draft, cluster.meta.version, spec.clone());
        world.ask(update).unwrap();
        assert_eq!(world.state.cluster().unwrap().spec, spec);
        let refusal = world.refusal(update);
        let text = "update out of sequence".to_owned();
        assert_eq!(refusal, (CommandErrorKind::OutOfSequence, text));
    }

    #[test]
    fn nodes_learn_whether_certificates_need_a_role() {
        let mut world = World::with_nodes(1);
        let is_required = |world: &World| {
            crate::Assignment::of(&world.state, model::Id::new(1)).requires_certificate_roles()
        };
        assert_eq!(is_required(&world), Some(false));
        world.decide(|draft| draft.raise(Format::NEWEST));
        for requires_certificate_roles in [true, false] {
            let cluster = world.state.cluster().unwrap().clone();
            let spec = ClusterSpec {
                requires_certificate_roles,
                ..cluster.spec.clone()
            };
            world
                .ask(|draft| update_cluster(draft, cluster.meta.version, spec))
                .unwrap();
            assert_eq!(is_required(&world), Some(requires_certificate_roles));
        }
        // A node that was removed gets an empty assignment, which must not lift the restriction.
        assert_eq!(
            crate::Assignment::default().requires_certificate_roles(),
            None
        );
    }

    #[test]
    fn what_all_nodes_depend_on_stays() {
        let mut world = World::with_nodes(0);
        let cluster = world.state.cluster().unwrap().clone();
        let mut spec = cluster.spec.clone();
        spec.subnet_length = 25;
        let refusal =
            world.refusal(|draft| update_cluster(draft, cluster.meta.version, spec.clone()));
        let text = "address pools, subnet size and data path port of a cluster cannot change";
        assert_eq!(
            refusal,
            (CommandErrorKind::InvalidArgument, text.to_owned())
        );
        spec.certificate_validity = Duration::ZERO;
        let refusal = world.refusal(|draft| update_cluster(draft, cluster.meta.version, spec));
        let text = "minimum certificate expiry time is: 1h0m0s".to_owned();
        assert_eq!(refusal, (CommandErrorKind::InvalidArgument, text));
    }

    #[test]
    fn a_new_secret_invalidates_the_old_one() {
        let mut world = World::with_nodes(0);
        let before = world.state.cluster().unwrap().trust.secrets.clone();
        world
            .ask(|draft| rotate_secret(draft, Role::Worker))
            .unwrap();
        let after = world.state.cluster().unwrap().trust.secrets.clone();
        assert_eq!(after.role(&before.worker), None);
        assert_eq!(after.role(&after.worker), Some(Role::Worker));
        assert_eq!(after.role(&before.manager), Some(Role::Manager));
    }

    #[test]
    fn managers_have_a_key_while_they_are_locked() {
        let mut world = World::with_nodes(0);
        let key = |world: &World| world.state.cluster().unwrap().trust.unlock.clone();
        let refusal = world.refusal(rotate_unlock_key);
        let text = "cannot rotate because autolock is not turned on".to_owned();
        assert_eq!(refusal, (CommandErrorKind::FailedPrecondition, text));
        let mut lock = |autolock| {
            let cluster = world.state.cluster().unwrap().clone();
            let spec = ClusterSpec {
                autolock,
                ..cluster.spec.clone()
            };
            world
                .ask(|draft| update_cluster(draft, cluster.meta.version, spec))
                .unwrap();
            key(&world)
        };
        let first = lock(true);
        assert!(first.is_some());
        assert_eq!(lock(true), first);
        assert_eq!(lock(false), None);
        lock(true);
        world.ask(rotate_unlock_key).unwrap();
        assert!(key(&world).is_some_and(|it| Some(it) != first));
    }

    #[test]
    fn there_is_nothing_to_change_before_there_is_a_cluster() {
        let mut world = World::default();
        let refusal = world.refusal(|draft| update_cluster(draft, 0, ClusterSpec::default()));
        let text = "cluster default not found".to_owned();
        assert_eq!(refusal, (CommandErrorKind::NotFound, text));
    }
}
