//! What is asked of a manager.

use std::time::Duration;

use hyper::Method;
use hyper::body::Bytes;
use serde::Serialize;

use super::{Client, ClientError};
use crate::cluster::{
    Attaching, Authority, Backup, Change, ClusterSpec, Data, DataSpec, Founding, JoinTokens,
    Joining, Membership, NetworkChange, NetworkSpec, Node, NodeSpec, Reference, References,
    Restoring, Role, Scale, Service, ServiceSpec, Succession, Task, UnlockKey,
};
use crate::path;

/// For what takes as long as tasks, other nodes or much data do.
const PATIENCE: Duration = Duration::from_secs(90);

/// Makes of objects of one kind what is asked for all of them alike.
macro_rules! kinds {
    ($($path:ident $object:ident: $all:ident $one:ident,)*) => {
        impl Client {$(
            /// All of them.
            ///
            /// # Errors
            /// See [`ClientError`]; status 503 where the node is no manager.
            pub async fn $all(&self) -> Result<Vec<$object>, ClientError> {
                self.get(path::$path).await
            }

            /// One of them, by name, id or the beginning of its id.
            ///
            /// # Errors
            /// See [`ClientError`]; status 503 where the node is no manager.
            pub async fn $one(&self, name: &str) -> Result<$object, ClientError> {
                self.get(&path::of(path::$path, name)).await
            }
        )*}
    };
}

kinds! {
    NODES Node: nodes node,
    TASKS Task: tasks task,
    SECRETS Data: secrets secret,
    CONFIGS Data: configs config,
}

impl Client {
    /// All services.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn services(&self) -> Result<Vec<Service>, ClientError> {
        match &self.direct {
            Some(direct) => direct.services().await,
            None => self.get(path::SERVICES).await,
        }
    }

    /// One of them, by name, ID or the beginning of its ID.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn service(&self, name: &str) -> Result<Service, ClientError> {
        match &self.direct {
            Some(direct) => direct.service(name).await,
            None => self.get(&path::of(path::SERVICES, name)).await,
        }
    }

    /// The tasks of the service with this ID.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn tasks_of(&self, service: &str) -> Result<Vec<Task>, ClientError> {
        let path = path::with(path::TASKS, &[("service", service)]);
        let mut tasks: Vec<Task> = self.get(&path).await?;
        // Releases before 0.7 answer with all tasks.
        tasks.retain(|it| it.service_id == service);
        Ok(tasks)
    }

    /// Names and identifiers of what services refer to.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn references(&self) -> Result<References, ClientError> {
        match &self.direct {
            Some(direct) => direct.references().await,
            None => self.get(path::REFERENCES).await,
        }
    }

    /// How the node stands in its cluster.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn membership(&self) -> Result<Membership, ClientError> {
        self.get(path::CLUSTER).await
    }

    /// Makes a cluster of the node.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn found(&self, founding: &Founding) -> Result<Reference, ClientError> {
        self.tell_slowly(path::CLUSTER_INIT, founding).await
    }

    /// Makes the node one of a cluster's, and waits until that has told it what to run.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn join(&self, joining: &Joining) -> Result<Reference, ClientError> {
        self.tell_slowly(path::CLUSTER_JOIN, joining).await
    }

    /// All that managers keep.
    ///
    /// # Errors
    /// See [`ClientError`]; status 503 where the node is no manager.
    pub async fn back_up(&self) -> Result<Backup, ClientError> {
        let question = (Method::GET, path::CLUSTER_BACKUP);
        self.ask(question, Bytes::new(), PATIENCE).await
    }

    /// Makes a cluster of the node that has what another had.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn restore(&self, restoring: &Restoring) -> Result<Reference, ClientError> {
        self.tell_slowly(path::CLUSTER_RESTORE, restoring).await
    }

    /// Has a locked manager go on.
    ///
    /// # Errors
    /// See [`ClientError`]; status 401 for another key, 409 where nothing is locked.
    pub async fn unlock(&self, key: &UnlockKey) -> Result<Reference, ClientError> {
        self.tell(path::CLUSTER_UNLOCK, key).await
    }

    /// What managers need after a restart.
    ///
    /// # Errors
    /// See [`ClientError`]; status 503 where the node is no manager.
    pub async fn unlock_key(&self) -> Result<UnlockKey, ClientError> {
        self.get(path::CLUSTER_UNLOCK_KEY).await
    }

    /// Has managers need another key after a restart.
    ///
    /// # Errors
    /// See [`ClientError`]; status 400 while they need none.
    pub async fn rotate_unlock_key(&self) -> Result<UnlockKey, ClientError> {
        let question = (Method::POST, path::ROTATE_UNLOCK_KEY);
        self.ask(question, Bytes::new(), self.timeout).await
    }

    /// Ends the node's tasks and its part in the cluster; `force` also if a manager is lost by it.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn leave_cluster(&self, force: bool) -> Result<Reference, ClientError> {
        let path = if force {
            path::CLUSTER_FORCE_LEAVE
        } else {
            path::CLUSTER_LEAVE
        };
        self.tell_slowly(path, &()).await
    }

    /// Gives the cluster another spec.
    ///
    /// # Errors
    /// As for [`Self::update_service`].
    pub async fn update_cluster(
        &self,
        change: &Change<ClusterSpec>,
    ) -> Result<Reference, ClientError> {
        self.tell(path::CLUSTER_UPDATE, change).await
    }

    /// Who signs the certificates of nodes.
    ///
    /// # Errors
    /// See [`ClientError`]; status 503 where the node is no manager.
    pub async fn authority(&self) -> Result<Authority, ClientError> {
        self.get(path::CLUSTER_CA).await
    }

    /// Has another authority take the present one's place, as soon as all nodes have certificates from it.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn replace_authority(&self, by: &Succession) -> Result<Authority, ClientError> {
        self.ask((Method::POST, path::ROTATE_CA), body(by), self.timeout)
            .await
    }

    /// What lets newcomers in.
    ///
    /// # Errors
    /// See [`ClientError`]; status 503 where the node is no manager.
    pub async fn join_tokens(&self) -> Result<JoinTokens, ClientError> {
        self.get(path::CLUSTER_TOKENS).await
    }

    /// Has newcomers need another token for a role; those with the old one are not let in any more.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn rotate_token(&self, role: Role) -> Result<JoinTokens, ClientError> {
        let path = match role {
            Role::Worker => path::ROTATE_WORKER,
            Role::Manager => path::ROTATE_MANAGER,
        };
        self.ask((Method::POST, path), Bytes::new(), self.timeout)
            .await
    }

    /// Orders something that takes as long as tasks, other nodes or registries do.
    async fn tell_slowly(
        &self,
        path: &str,
        what: &impl Serialize,
    ) -> Result<Reference, ClientError> {
        self.ask((Method::POST, path), body(what), PATIENCE).await
    }

    /// Gives a node a place on a network; returns the task that stands for it.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn attach(&self, attaching: &Attaching) -> Result<Reference, ClientError> {
        self.tell(path::ATTACHMENTS, attaching).await
    }

    /// Makes a service.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn create_service(&self, spec: &ServiceSpec) -> Result<Reference, ClientError> {
        match &self.direct {
            Some(direct) => direct.create_service(spec).await,
            // A manager may wait for the registry of its image.
            None => self.tell_slowly(path::SERVICES, spec).await,
        }
    }

    /// Makes a network.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn create_network(&self, spec: &NetworkSpec) -> Result<Reference, ClientError> {
        self.tell(path::NETWORKS, spec).await
    }

    /// Gives a network other subnets.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn update_network(
        &self,
        name: &str,
        change: &NetworkChange,
    ) -> Result<Reference, ClientError> {
        self.tell(&(path::of(path::NETWORKS, name) + path::UPDATE), change)
            .await
    }

    /// Makes a secret, or with [`path::CONFIGS`] a config.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn create_data(
        &self,
        collection: &str,
        spec: &DataSpec,
    ) -> Result<Reference, ClientError> {
        self.tell(collection, spec).await
    }

    /// Gives a secret other labels, or with [`path::CONFIGS`] a config.
    ///
    /// # Errors
    /// As for [`Self::update_service`]; also if anything else would change.
    pub async fn update_data(
        &self,
        (collection, name): (&str, &str),
        change: &Change<DataSpec>,
    ) -> Result<Reference, ClientError> {
        self.tell(&(path::of(collection, name) + path::UPDATE), change)
            .await
    }

    /// Gives a service another spec.
    ///
    /// # Errors
    /// See [`ClientError`]; [`ClientError::is_out_of_sequence`] if the service has changed meanwhile.
    pub async fn update_service(
        &self,
        name: &str,
        change: &Change<ServiceSpec>,
    ) -> Result<Reference, ClientError> {
        if let Some(direct) = &self.direct {
            return direct.update_service(name, change).await;
        }
        let path = path::of(path::SERVICES, name) + path::UPDATE;
        self.tell_slowly(&path, change).await
    }

    /// Gives a node another spec.
    ///
    /// # Errors
    /// As for [`Self::update_service`].
    pub async fn update_node(
        &self,
        name: &str,
        change: &Change<NodeSpec>,
    ) -> Result<Reference, ClientError> {
        self.tell(&(path::of(path::NODES, name) + path::UPDATE), change)
            .await
    }

    /// Gives a service more or fewer tasks.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn scale(&self, name: &str, replicas: u64) -> Result<Reference, ClientError> {
        let path = path::of(path::SERVICES, name) + path::SCALE;
        self.tell(&path, &Scale { replicas }).await
    }

    /// Makes a service what it was before its last change.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn roll_back(&self, name: &str) -> Result<Reference, ClientError> {
        self.tell(&(path::of(path::SERVICES, name) + path::ROLLBACK), &())
            .await
    }

    /// Removes an object of `collection`, which is a path such as [`path::SERVICES`].
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn remove(&self, collection: &str, name: &str) -> Result<Reference, ClientError> {
        self.tell(&(path::of(collection, name) + path::REMOVE), &())
            .await
    }

    /// Removes a node, though it may come back.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn force_remove_node(&self, name: &str) -> Result<Reference, ClientError> {
        self.tell(&(path::of(path::NODES, name) + path::FORCE_REMOVE), &())
            .await
    }

    async fn tell(&self, path: &str, what: &impl Serialize) -> Result<Reference, ClientError> {
        self.ask((Method::POST, path), body(what), self.timeout)
            .await
    }
}

fn body(what: &impl Serialize) -> Bytes {
    let body = serde_json::to_vec(what);
    Bytes::from(body.expect("keys are strings, and nothing else can fail"))
}

impl ClientError {
    /// Whether the object has changed since it was read: another try may succeed.
    #[must_use]
    pub fn is_out_of_sequence(&self) -> bool {
        matches!(self, Self::Refused { message, .. } if message.ends_with("update out of sequence"))
    }
}
