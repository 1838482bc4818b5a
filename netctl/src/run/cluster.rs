//! Cluster commands: sends the request and prints the next steps.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use api::cluster::{
    Backup, Change, ClusterSpec, Contents, JoinTokens, Membership, Reference, Restoring, Role,
    Succession, UnlockKey,
};
use api::{Client, NodeApi as _};

use super::mutation::{TRIES, read, say};
use super::progress;
use crate::failure::Failure;
use crate::noun::cluster;
use crate::output::single;
use crate::request::{ClusterRequest, Wait};

pub(super) async fn execute(
    client: &Client,
    request: ClusterRequest,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let lines = match request {
        ClusterRequest::Found(founding) => {
            let node = client.found(&founding).await?;
            let (tokens, place) = (client.join_tokens().await?, client.membership().await?);
            let mut lines = vec![
                format!("Cluster created: this node ({}) is its manager.", node.id),
                String::new(),
            ];
            lines.extend(how_to_join(Role::Worker, &tokens, &place));
            lines.push(String::new());
            lines.push("To add a manager, run `netctl cluster token manager`.".to_owned());
            let unlock = client.unlock_key().await?;
            if !unlock.key.is_empty() {
                lines.push(String::new());
                lines.extend(how_to_unlock(&unlock));
            }
            lines
        }
        ClusterRequest::Join(joining) => {
            client.join(&joining).await?;
            let role = client.membership().await?.role.as_str();
            vec![format!("This node has joined the cluster as a {role}.")]
        }
        ClusterRequest::Leave(force) => leave(client, force).await?,
        ClusterRequest::Inspect(format) => {
            let membership = client.membership().await?;
            return Ok(single(&membership, &format, cluster::describe, out)?);
        }
        ClusterRequest::BackUp(file) => {
            let Backup { data } = client.back_up().await?;
            write_secret(&file, &data.0)?;
            let what = format!(
                "{} bytes: the backup contains keys, store it securely.",
                data.0.len()
            );
            vec![what]
        }
        ClusterRequest::Restore(file, place) => {
            let data = Contents(read(&file)?);
            let node = client.restore(&Restoring { place, data }).await?;
            vec![format!(
                "Cluster restored: this node ({}) is its manager.",
                node.id
            )]
        }
        ClusterRequest::Unlock(key) => {
            let typed = || read(Path::new("-"));
            let key = key.map_or_else(typed, |key| Ok(key.into_bytes()))?;
            let key = String::from_utf8_lossy(&key).trim().to_owned();
            client.unlock(&UnlockKey { key }).await?;
            vec!["This manager is unlocked.".to_owned()]
        }
        ClusterRequest::UnlockKey { rotate, quiet } => {
            let unlock = if rotate {
                client.rotate_unlock_key().await?
            } else {
                client.unlock_key().await?
            };
            match (unlock.key.is_empty(), quiet) {
                (true, _) => vec!["no unlock key is set".to_owned()],
                (false, true) => vec![unlock.key],
                (false, false) => how_to_unlock(&unlock),
            }
        }
        ClusterRequest::Update(spec) => vec![update(client, &spec).await?.id],
        ClusterRequest::Authority => vec![client.authority().await?.certificate],
        ClusterRequest::ReplaceAuthority { by, wait } => {
            let by = by.map_or_else(|| Ok(Succession::default()), succession)?;
            let mut authority = client.replace_authority(&by).await?;
            if let Wait::ForAll(limit) = wait {
                authority = progress::succession(client, limit).await?;
            }
            vec![authority.certificate]
        }
        ClusterRequest::Token {
            role,
            rotate,
            quiet,
        } => {
            let tokens = if rotate {
                client.rotate_token(role).await?
            } else {
                client.join_tokens().await?
            };
            if quiet {
                vec![token(role, &tokens).to_owned()]
            } else {
                how_to_join(role, &tokens, &client.membership().await?)
            }
        }
    };
    say(&lines, out)
}

async fn leave(client: &Client, force: bool) -> Result<Vec<String>, Failure> {
    if force {
        client.force_leave_cluster().await?;
    } else {
        client.leave_cluster().await?;
    }
    Ok(vec!["This node has left the cluster.".to_owned()])
}

/// Managers change the cluster, too, and each change makes another version.
async fn update(client: &Client, spec: &ClusterSpec) -> Result<Reference, Failure> {
    let mut tries = 1..TRIES;
    loop {
        let cluster = client.membership().await?.cluster;
        let version = cluster.map_or(0, |it| it.version);
        let spec = spec.clone();
        match client.update_cluster(&Change { version, spec }).await {
            Err(error) if error.is_out_of_sequence() && tries.next().is_some() => {}
            answer => return Ok(answer?),
        }
    }
}

fn succession((server, file): (String, PathBuf)) -> Result<Succession, Failure> {
    let certificate = String::from_utf8_lossy(&read(&file)?).into_owned();
    Ok(Succession {
        server,
        certificate,
    })
}

fn how_to_unlock(unlock: &UnlockKey) -> Vec<String> {
    vec![
        "To unlock a manager after a restart, run `netctl cluster unlock` there with this key:"
            .to_owned(),
        String::new(),
        format!("    {}", unlock.key),
        String::new(),
        "Store the key securely: managers cannot restart without it.".to_owned(),
    ]
}

/// Writes a file that only its owner can read. There must be none of that name.
fn write_secret(file: &Path, data: &[u8]) -> Result<(), Failure> {
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(0o600);
    let written = options.open(file).and_then(|mut file| {
        file.write_all(data)?;
        file.sync_all()
    });
    written.map_err(|source| Failure::Write {
        file: file.to_owned(),
        source,
    })
}

fn how_to_join(role: Role, tokens: &JoinTokens, place: &Membership) -> Vec<String> {
    let token = token(role, tokens);
    let manager = place.managers.first().map_or("ADDRESS", String::as_str);
    vec![
        format!("To add a {} to the cluster, run there:", role.as_str()),
        String::new(),
        format!("    netctl cluster join --token {token} {manager}"),
    ]
}

fn token(role: Role, tokens: &JoinTokens) -> &str {
    match role {
        Role::Worker => &tokens.worker,
        Role::Manager => &tokens.manager,
    }
}
