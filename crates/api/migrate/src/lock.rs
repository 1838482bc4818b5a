//! Has the swarm refuse updates of parked services. Without tasks they would converge at once, and change nothing in netd.
//!
//! The swarm refuses an update whose spec names a missing config, and the removal of a config that a spec names. It does not
//! check the spec that a rollback restores. So a service gets the config, loses it, and is rolled back after its removal.

use futures_util::future::try_join_all;
use serde_json::{Value, json};

use crate::engine::Call;
use crate::error::Result;
use crate::journal::Group;
use crate::objects::{Object, items, text};
use crate::session::Migration;
use crate::spec;
use crate::switch::Side;

/// The ID of the lock's config in a spec. [`Object`] hides it, so each of netctl's updates removes the lock.
fn lock_of(spec: &Value) -> Option<&str> {
    let mut configs = items(&spec::container(spec)["Configs"]).iter();
    let lock = configs.find(|it| it["ConfigName"] == Object::LOCK)?;
    Some(text(&lock["ConfigID"]))
}

fn add_lock(spec: &mut Value, config: &str) {
    let lock = json!({
        "ConfigID": config, "ConfigName": Object::LOCK,
        "File": {"Name": Object::LOCK, "UID": "0", "GID": "0", "Mode": 0o444},
    });
    let all = &mut spec["TaskTemplate"]["ContainerSpec"]["Configs"];
    *all = [items(all), &[lock]].concat().into();
}

impl Migration {
    /// Locks the parked services of a group, and those whose locking has been interrupted.
    pub(crate) async fn lock(&self, swarm: Side<'_>, group: &Group) -> Result<()> {
        let configs: Vec<Object> = self.call(swarm, Call::get("/configs")).await?;
        let left = configs.iter().find(|it| it.name() == Object::LOCK);
        let services: Vec<Value> = self.call(swarm, Call::get("/services")).await?;
        let parked = services.iter().filter(|it| spec::is_parked(&it["Spec"]));
        let is_open = |it: &&Value| match lock_of(&it["Spec"]) {
            Some(config) => left.is_some_and(|it| it.id == config),
            None => group.has(text(&it["ID"])),
        };
        let open = Vec::from_iter(parked.filter(is_open).map(|it| text(&it["ID"])));
        let config = match left {
            Some(config) => config.id.clone(),
            None if open.is_empty() => return Ok(()),
            None => {
                let spec = json!({"Name": Object::LOCK, "Data": "Cg=="});
                let creating = self.call::<Object>(swarm, Call::post("/configs/create", spec));
                creating.await?.id
            }
        };
        let prepare = async |id: &&str| {
            self.update(swarm, id, |it| {
                spec::retire(it);
                add_lock(it, &config);
            })
            .await?;
            self.update(swarm, id, spec::retire).await
        };
        try_join_all(open.iter().map(prepare)).await?;
        self.call::<Value>(swarm, Call::delete(format!("/configs/{config}")))
            .await?;
        try_join_all(open.iter().map(|id| self.restore_lock(swarm, id)))
            .await
            .map(drop)
    }

    /// Leaves a service open that has been updated meanwhile: its rollback would drop that change.
    async fn restore_lock(&self, swarm: Side<'_>, id: &str) -> Result<()> {
        self.until(async || {
            let service: Value = self
                .call(swarm, Call::get(format!("/services/{id}")))
                .await?;
            if lock_of(&service["PreviousSpec"]).is_some() {
                let service: Object = serde_json::from_value(service)?;
                let path = service.update_path("services") + "&rollback=previous";
                self.call::<Value>(swarm, Call::post(path, service.spec))
                    .await?;
            }
            Ok(Vec::new())
        })
        .await
    }
}
