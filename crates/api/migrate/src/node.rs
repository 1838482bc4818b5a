//! The steps on a node, which run inside its netd.

mod containers;
mod facts;
mod files;
mod firewall;
mod images;
mod raft;
mod routing;
mod scripts;
mod settings;
mod watch;

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use api::{Client, NodeApi, VolumeSpec};
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::sync::Mutex;

pub(crate) use self::facts::volumes;
use crate::code::Code;
use crate::engine::Call;
use crate::error::{Error, Result, found};
use crate::holders::{hold_volume, start_holder};
use crate::objects::{Container, Volume, list, text};
use crate::spec::MOVED;
use crate::spellings::Spellings;
use crate::step::{Obstructed, Request, Step};

/// Held while files move: the step of a killed client may still run when the next client repeats it.
static MOVING: Mutex<()> = Mutex::const_new(());

/// Executes a step on the node of `netd`. The `client` leads to the same daemon.
///
/// # Errors
/// When the step is unknown, or fails.
pub async fn serve(netd: &dyn NodeApi, client: Client, request: Value) -> Result<Value> {
    let Request { socket, step } = serde_json::from_value(request)?;
    let node = Daemons {
        netd,
        dockerd: Client::new(socket),
    };
    match execute(node, client, step).await {
        Err(Error::Blocked(findings)) => Ok(json!(Obstructed::Findings(findings))),
        answer => answer,
    }
}

async fn execute(node: Daemons<'_>, client: Client, step: Step) -> Result<Value> {
    let netd = node.netd;
    Ok(match step {
        Step::Facts => json!(facts::read(&node).await?),
        Step::Holdings => json!(facts::holdings(&node).await?),
        Step::Dockerd(call) => json!(call.exchange(&node.dockerd).await?),
        Step::Doctor => json!(netd.doctor().await?),
        Step::Ports => json!(netd.ports().await?),
        Step::Tasks => netd
            .all_containers()
            .await?
            .into_iter()
            .map(|it| it.name)
            .collect(),
        Step::Members(networks) => {
            let all = netd.all_containers().await?.into_iter();
            let is_member = |it: &api::Container| {
                it.pid.is_some() && networks.iter().any(|name| it.addresses.contains_key(name))
            };
            all.filter(is_member).map(|it| it.name).collect()
        }
        Step::Secrets => {
            let key: Value = Call::get("/swarm/unlockkey").to(&node.dockerd).await?;
            json!(
                blocking(node.directory("swarm").await?, move |it| raft::read(
                    it,
                    text(&key["UnlockKey"])
                ))
                .await?
            )
        }
        Step::Pull(image) => json!(node.pull(&image).await?),
        Step::Load {
            id,
            source,
            replaces,
            is_served,
        } => json!(node.load(&id, &source, replaces, is_served).await?),
        Step::Untag(name) => json!(node.untag(&name).await?),
        Step::Hold { name, service } => json!(node.hold(&name, service).await?),
        Step::Reserve { name, service } => json!(node.reserve(&name, service).await?),
        Step::Take { from, to } => json!(node.take(&from, to).await?),
        Step::Give {
            name,
            former,
            service,
            may_have_stayed,
        } => json!(node.give(&name, former, service, may_have_stayed).await?),
        Step::Shortage(names) => {
            let own = netd.host().await?.state_dir.join("volumes");
            let own = Vec::from_iter(names.iter().map(|it| own.join(it).join("_data")));
            let measure = move |theirs: &Path| files::shortage(&own, theirs);
            json!(blocking(node.directory("volumes").await?, measure).await?)
        }
        Step::RemoveEmpty(name) => json!(node.remove_empty(&name).await?),
        Step::Declare(spec) => json!(netd.create_volume(&spec).await.map(drop)?),
        Step::Missing(paths) => {
            let missing = move |_: &Path| {
                Ok(Vec::from_iter(
                    paths.into_iter().filter(|it| !Path::new(it).exists()),
                ))
            };
            json!(blocking("/".into(), missing).await?)
        }
        Step::Respell(paths) => json!(node.respell(paths).await?),
        Step::Scripts { names, is_return } => json!(node.scripts(names, is_return).await?),
        Step::Prefixes(it) => {
            json!(blocking("/".into(), move |_| Ok(containers::stated_prefixes(&it))).await?)
        }
        Step::ProxiedPorts(it) => {
            let ports = move |proc: &Path| containers::proxied_ports(proc, &it);
            json!(blocking("/proc".into(), ports).await?)
        }
        Step::CoveredMounts(it) => {
            let points = move |proc: &Path| containers::covered_mounts(proc, &it);
            json!(blocking("/proc".into(), points).await?)
        }
        Step::Listeners => json!(containers::listeners(&node).await?),
        Step::KeepLogs(all) => json!(containers::keep_logs(&node, all).await?),
        Step::Hide(name) => json!(node.rename_unused(&name, files::hide).await?),
        Step::Block(name) => json!(node.rename_unused(&name, files::block).await?),
        Step::Reveal(name) => json!(node.rename_unused(&name, files::reveal).await?),
        Step::Outdate(name) => json!(node.rename_unused(&name, files::outdate).await?),
        Step::Seal(name) => json!(node.seal(&name).await?),
        Step::Watch { socket, ignore } => json!(watch::start(client, socket, ignore)?),
        Step::SaveSwarm => {
            let (swarm, archive) = (
                node.directory("swarm").await?,
                netd.host().await?.state_dir.join("swarm.tar"),
            );
            blocking(archive.clone(), move |it| files::archive(&swarm, it)).await?;
            json!(archive)
        }
        Step::RetireDockerd => json!(retire(node.dockerd.socket()).await?),
    })
}

struct Daemons<'a> {
    netd: &'a dyn NodeApi,
    dockerd: Client,
}

impl Daemons<'_> {
    /// A path in dockerd's directory.
    async fn directory(&self, name: &str) -> Result<PathBuf> {
        let info: Value = Call::get("/info").to(&self.dockerd).await?;
        Ok(Path::new(text(&info["DockerRootDir"])).join(name))
    }

    async fn respell(&self, paths: BTreeSet<String>) -> Result<Spellings> {
        let own = self.netd.host().await?.state_dir.join("volumes");
        blocking(self.directory("volumes").await?, move |theirs| {
            let all = paths.into_iter().map(|path| {
                let found = [theirs, &own].map(|it| files::respell(path.as_ref(), it));
                let others = found.into_iter().flatten().filter(|it| *it != path);
                let others = BTreeSet::from_iter(others);
                (path, others)
            });
            Ok(Spellings(all.filter(|it| !it.1.is_empty()).collect()))
        })
        .await
    }

    async fn seal(&self, name: &str) -> Result<Option<PathBuf>> {
        let _moving = MOVING.lock().await;
        let volume = Call::get(format!("/volumes/{name}"));
        let Some(guard) = found(volume.to(&self.dockerd).await)?.filter(Volume::is_guard) else {
            return Ok(None);
        };
        let place = self.directory("moved-files").await?.join(name);
        blocking(guard.mountpoint, move |it| files::seal(it, &place)).await
    }

    async fn scripts(&self, names: Vec<String>, is_return: bool) -> Result<Vec<String>> {
        let own = self.netd.host().await?.state_dir;
        let info: Value = Call::get("/info").to(&self.dockerd).await?;
        blocking(text(&info["DockerRootDir"]).into(), move |theirs| {
            let (from, to, programs) = if is_return {
                (&*own, theirs, ["netctl", "docker"])
            } else {
                (theirs, &*own, ["docker", "netctl"])
            };
            let departure = scripts::Departure {
                from,
                to,
                programs,
                names: &names,
            };
            scripts::outdated(&departure, &scripts::PLACES)
        })
        .await
    }

    /// A volume of dockerd that no running container has.
    async fn idle_volume(&self, name: &str) -> Result<Option<Volume>> {
        let running: Vec<Container> = Call::get("/containers/json").to(&self.dockerd).await?;
        if let Some(user) = running
            .iter()
            .find(|it| it.runs() && it.volumes().any(|it| it.name == name))
        {
            return Err(Error::blocked(
                Code::UsedVolume,
                format!(
                    "container {} of dockerd uses volume {name}: stop it",
                    user.name()
                ),
            ));
        }
        found(
            Call::get(format!("/volumes/{name}"))
                .to(&self.dockerd)
                .await,
        )
    }

    async fn rename_unused(&self, name: &str, rename: fn(&Path) -> io::Result<()>) -> Result<()> {
        let _moving = MOVING.lock().await;
        match found(
            Call::get(format!("/volumes/{name}"))
                .to::<Volume>(&self.dockerd)
                .await,
        )? {
            Some(volume) if volume.options.is_empty() => blocking(volume.mountpoint, rename).await,
            Some(_) | None => Ok(()),
        }
    }

    async fn hold(&self, name: &str, service: Option<String>) -> Result<Option<String>> {
        let volume = Call::get(format!("/volumes/{name}"));
        // A prune spares volumes with options.
        if let Some(service) = service
            && found(volume.to::<Volume>(&self.dockerd).await)?
                .is_some_and(|it| it.options.is_empty())
        {
            let holder = hold_volume(&self.dockerd, name, &service).await?;
            return Ok(start_holder(&self.dockerd, &holder).await);
        }
        Ok(None)
    }

    async fn reserve(&self, name: &str, service: Option<String>) -> Result<Option<String>> {
        let _moving = MOVING.lock().await;
        let Some(own) = found(self.netd.volume(name).await)? else {
            return Ok(None);
        };
        let place = self.place_for(name, Some(&own)).await?;
        if !place.options.is_empty() {
            return Ok(None);
        }
        let data = place.mountpoint;
        blocking(data.clone(), files::open).await?;
        let held = self.hold(name, service).await;
        blocking(data, files::block).await?;
        held
    }

    /// dockerd's volume for the files of netd's `own`.
    async fn place_for(&self, name: &str, own: Option<&api::Volume>) -> Result<Volume> {
        let place = match self.idle_volume(name).await? {
            Some(known) => known,
            None => {
                let spec = json!({"Name": name, "Labels": own.map(|it| &it.labels), "DriverOpts": own.map(|it| &it.options)});
                Call::post("/volumes/create", spec)
                    .to(&self.dockerd)
                    .await?
            }
        };
        if own.is_some_and(|it| it.options != place.options) {
            return Err(Error::blocked(
                Code::OtherVolume,
                format!(
                    "dockerd's volume {name} has other options than netd's: save its files, then remove it there"
                ),
            ));
        }
        Ok(place)
    }

    async fn take(&self, from: &str, to: String) -> Result<()> {
        let _moving = MOVING.lock().await;
        let Some(source) = self.idle_volume(from).await? else {
            // A prune removes the empty remains of an earlier attempt.
            return Ok(self.netd.volume(&to).await.map(drop)?);
        };
        let is_device = !source.options.is_empty();
        let mut labels = source.labels;
        // It is an unnamed one.
        if from != to {
            labels.insert(MOVED.to_owned(), true.to_string());
        }
        let spec = VolumeSpec {
            name: Some(to),
            options: source.options,
            labels,
        };
        let target = PathBuf::from(self.netd.create_volume(&spec).await?.mountpoint);
        if is_device {
            return Ok(());
        }
        blocking(target, move |it| files::transfer(&source.mountpoint, it)).await
    }

    async fn remove_empty(&self, name: &str) -> Result<()> {
        let _moving = MOVING.lock().await;
        if let Some(own) = found(self.netd.volume(name).await)?
            && own.options.is_empty()
            && own.used_by.is_empty()
            && !blocking(own.mountpoint.into(), files::has_files).await?
        {
            self.netd.remove_volume(name).await?;
        }
        Ok(())
    }

    async fn give(
        &self,
        name: &str,
        former: Option<String>,
        service: Option<String>,
        may_have_stayed: bool,
    ) -> Result<Option<PathBuf>> {
        let _moving = MOVING.lock().await;
        let own = found(self.netd.volume(name).await)?;
        if own.is_none() && may_have_stayed {
            return Ok(None);
        }
        if let Some(user) = own.iter().flat_map(|it| &it.used_by).next() {
            return Err(Error::blocked(
                Code::UsedVolume,
                format!("container {user} of netd has volume {name}: remove it"),
            ));
        }
        let former = match former.filter(|it| it != name) {
            Some(former) => self.idle_volume(&former).await?.map(|it| it.mountpoint),
            None => None,
        };
        let target = self.place_for(name, own.as_ref()).await?;
        // A prune spares volumes with options.
        if !target.options.is_empty() {
            return Ok(None);
        }
        let holder = match service {
            Some(service) => Some(hold_volume(&self.dockerd, name, &service).await?),
            None => None,
        };
        let own = self
            .netd
            .host()
            .await?
            .state_dir
            .join("volumes")
            .join(name)
            .join("_data");
        let giving = move |it: &Path| files::give(former.as_deref(), &own, it);
        let aside = blocking(target.mountpoint, giving).await?;
        if let Some(holder) = holder {
            // The files have arrived, so a fault must not keep their task down.
            let _ = start_holder(&self.dockerd, &holder).await;
        }
        Ok(aside)
    }
}

/// Returns the reason if dockerd stays. Only systemd's is known to have the usual socket.
async fn retire(socket: &Path) -> Result<Option<String>> {
    const DEPENDANTS: &str = "systemctl show --value --property RequiredBy,BoundBy,ConsistsOf docker.socket docker.service";
    const SCRIPT: &str = "systemctl disable --now docker.socket docker.service && systemctl mask docker.socket docker.service \
        && systemd-run --on-active=1 --timer-property=AccuracySec=100ms systemctl restart netd.service";
    let is_usual = ["/var/run/docker.sock", "/run/docker.sock"]
        .map(Path::new)
        .contains(&socket);
    if !is_usual || !Path::new("/run/systemd/system").exists() {
        return Ok(Some(
            "it is not systemd's unit: stop it, and restart netd".to_owned(),
        ));
    }
    let run = async |script| {
        let output = Command::new("sh").args(["-c", script]).output().await;
        output
            .and_then(files::check)
            .map_err(Error::at(Path::new("systemctl")))
    };
    let units = run(DEPENDANTS).await?;
    let others = units
        .split_whitespace()
        .filter(|it| !["docker.socket", "docker.service"].contains(it));
    let others = list(BTreeSet::from_iter(others));
    if !others.is_empty() {
        return Ok(Some(format!(
            "{others} would stop with it: let them require netd.service instead, and repeat this command"
        )));
    }
    // The snap has other units, and `mask` refuses a unit that was written by hand.
    let failure = run(SCRIPT).await.err();
    Ok(failure.map(|error| {
        format!(
            "its units cannot be masked ({error}): keep it from starting, stop it, and restart netd"
        )
    }))
}

/// Works on a path outside the runtime's threads.
async fn blocking<T: Send + 'static>(
    path: PathBuf,
    work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> Result<T> {
    let copy = path.clone();
    let result = tokio::task::spawn_blocking(move || work(&copy)).await;
    result
        .unwrap_or_else(|it| Err(it.into()))
        .map_err(Error::at(&path))
}
