//! Cluster commands: sends the request and prints the next steps.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use api::cluster::{
    Backup, Change, ClusterSpec, Contents, Founding, JoinTokens, Membership, NodePlace, Reference,
    Restoring, Role, Succession, UnlockKey,
};
use api::{Client, ClientError, NodeApi as _};

use super::input::read;
use super::print::{self, say};
use super::{conflict, progress};
use crate::args::cluster::ClusterVerb;
use crate::failure::Failure;
use crate::noun::cluster;

pub(super) async fn execute(
    client: &Client,
    verb: ClusterVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let lines = match verb {
        ClusterVerb::Init(it) => create(client, &it.founding()).await?,
        ClusterVerb::Join(it) => {
            let entered = client.join(&it.joining()).await?;
            print::warn(&entered.warnings);
            let role = client.membership().await?.role.as_str();
            let joined = format!("This node has joined the cluster as a {role}.");
            [vec![joined], entered.notes].concat()
        }
        ClusterVerb::Upgrade(it) => return super::machines::upgrade(client, &it, out).await,
        ClusterVerb::Leave { force } => leave(client, force).await?,
        ClusterVerb::Inspect { format } => {
            let membership = client.membership().await?;
            return print::object(&membership, &format, cluster::describe, out);
        }
        ClusterVerb::Backup { file } => vec![back_up(client, &file).await?],
        ClusterVerb::Restore {
            file: None,
            repository,
            place,
            ..
        } => {
            let lines = super::backup::restore_cluster(client, repository, place.into()).await?;
            [
                lines,
                how_to_join(
                    Role::Worker,
                    &client.join_tokens().await?,
                    &client.membership().await?,
                ),
            ]
            .concat()
        }
        ClusterVerb::Restore {
            file: Some(file),
            unlock_key_file,
            place,
            ..
        } => restore(client, (&file, unlock_key_file), place.into()).await?,
        ClusterVerb::Unlock { key } => {
            let typed = || read(Path::new("-"));
            let key = key.map_or_else(typed, |key| Ok(key.into_bytes()))?;
            let key = String::from_utf8_lossy(&key).trim().to_owned();
            client.unlock(&UnlockKey { key }).await?;
            vec!["This manager is unlocked.".to_owned()]
        }
        ClusterVerb::UnlockKey { rotate, quiet } => {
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
        ClusterVerb::Update(it) => vec![update(client, &it.spec()).await?.id],
        ClusterVerb::Ca { rotate: false, .. } => vec![client.authority().await?.certificate],
        ClusterVerb::Ca {
            rotate: true,
            external_ca,
            ca_cert,
            detach,
        } => {
            let by = external_ca.zip(ca_cert);
            let by = by.map_or_else(|| Ok(Succession::default()), succession)?;
            let mut authority = client.replace_authority(&by).await?;
            if !detach.detach {
                authority = progress::succession(client, detach.limit()).await?;
            }
            vec![authority.certificate]
        }
        ClusterVerb::Token {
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

async fn back_up(client: &Client, file: &Path) -> Result<String, Failure> {
    let Backup { data } = client.back_up().await?;
    write_secret(file, &data.0)?;
    let fields = serde_json::from_slice::<serde_json::Value>(&data.0);
    let is_locked = fields.is_ok_and(|fields| fields.get("encrypted").is_some());
    let advice = if is_locked {
        "the backup is encrypted, and needs the present unlock key"
    } else {
        "the backup contains keys, store it securely"
    };
    Ok(format!("{} bytes: {advice}.", data.0.len()))
}

async fn create(client: &Client, founding: &Founding) -> Result<Vec<String>, Failure> {
    let node = client.found(founding).await?;
    let (tokens, place) = (client.join_tokens().await?, client.membership().await?);
    print::warn(&node.warnings);
    let mut lines = vec![format!(
        "Cluster created: this node ({}) is its manager.",
        node.id
    )];
    lines.extend(node.notes);
    lines.push(String::new());
    lines.extend(how_to_join(Role::Worker, &tokens, &place));
    lines.push(String::new());
    lines.push("To add a manager, run `netctl cluster token manager`.".to_owned());
    let unlock = client.unlock_key().await?;
    if !unlock.key.is_empty() {
        lines.push(String::new());
        lines.extend(how_to_unlock(&unlock));
    }
    Ok(lines)
}

async fn restore(
    client: &Client,
    (file, key_file): (&Path, Option<PathBuf>),
    place: NodePlace,
) -> Result<Vec<String>, Failure> {
    let data = Contents(read(file)?);
    let key = key_file.map(|path| read(&path)).transpose()?;
    let unlock_key = key.map(|key| String::from_utf8_lossy(&key).replace('\u{feff}', ""));
    let node = client
        .restore(&Restoring {
            place,
            data,
            unlock_key,
        })
        .await?;
    print::warn(&node.warnings);
    warn_of_volumes(client).await;
    Ok(vec![format!(
        "Cluster restored: this node ({}) is its manager.",
        node.id
    )])
}

async fn leave(client: &Client, force: bool) -> Result<Vec<String>, Failure> {
    if force {
        print::warn(&client.force_leave_cluster().await?.warnings);
    } else {
        client.leave_cluster().await?;
    }
    Ok(vec!["This node has left the cluster.".to_owned()])
}

async fn update(client: &Client, spec: &ClusterSpec) -> Result<Reference, ClientError> {
    let update = async || {
        let cluster = client.membership().await?.cluster;
        let version = cluster.map_or(0, |cluster| cluster.version);
        let mut spec = spec.clone();
        // `--encrypted=false` also keeps encryption from beginning.
        if spec.encrypted == Some(false) {
            spec.auto_encryption = Some(false);
        }
        client.update_cluster(&Change { version, spec }).await
    };
    conflict::retry(update).await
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

async fn warn_of_volumes(client: &Client) {
    for node in client.nodes().await.unwrap_or_default() {
        if client
            .node_work(&node.id)
            .await
            .is_ok_and(|it| !it.volumes.is_empty())
        {
            let text = "tasks with volumes wait until each old node has joined or is removed, since an old node may have a newer copy of a volume: see `netctl node ls`";
            return print::warn(&[text.to_owned()]);
        }
    }
}
