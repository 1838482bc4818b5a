//! New containers, and new names.

use std::collections::BTreeSet;

use api::cluster::Availability;
use api::{ImagePull, PullEvent, SharedApi};
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::header::CONTENT_LENGTH;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use docker::{Result, read};
use serde_json::Value;

use super::placement::{Candidate, Needs};
use super::places::Place;
use super::{Cluster, Engine, broken, parameter, pass, read_body};

impl Cluster {
    /// Creates a container on the node that suits it best.
    pub(super) async fn create(&self, request: Request) -> Result<Response> {
        let (mut head, body) = request.into_parts();
        let (mut wanted, _) = read_body(body).await?;
        let needs = Needs::take(&mut wanted)?;
        let name = parameter(&head.uri, "name");
        let image = wanted["Image"].as_str().unwrap_or_default().to_owned();
        head.headers.remove(CONTENT_LENGTH);
        let body = wanted.to_string();
        let mut tried = BTreeSet::new();
        loop {
            // Those that are created at once get different names, and see each other on their nodes.
            let order = self.0.placing.lock().await;
            let places = self.places().await?.complete()?;
            places.check_name(&name, "")?;
            let place = self.choose(&needs, &places.all).await?;
            let client = &place.engine.client;
            if !tried.contains(&place.node.id) && client.image(&image).await.is_err() {
                drop(order);
                // Without it the client is told to pull it, and asks again.
                copy_image(client, image.clone()).await;
                tried.insert(place.node.id.clone());
                continue;
            }
            let request = Request::from_parts(head.clone(), Body::from(body.clone()));
            let response = pass(&place.engine, request).await?;
            if response.status() != StatusCode::CREATED {
                return Ok(response);
            }
            match self.keep_unique(&place.engine, response).await {
                // The node has chosen a name that a container of another one has.
                Err(error) if name.is_empty() && error.status() == StatusCode::CONFLICT => {}
                answer => return answer,
            }
        }
    }

    async fn choose<'a>(&self, needs: &Needs, places: &'a [Place]) -> Result<&'a Place> {
        let mut candidates = Vec::new();
        for place in places {
            if place.node.spec.availability != Availability::Active {
                continue;
            }
            let images = if needs.needs_images() {
                place.engine.client.images().await?
            } else {
                Vec::new()
            };
            candidates.push(Candidate {
                node: place.node.clone(),
                containers: place.containers.clone(),
                images,
            });
        }
        let node = needs.choose(&candidates, self.0.strategy)?;
        let chosen = places.iter().find(|it| it.node.id == node.id);
        chosen.ok_or_else(|| broken("the node has gone"))
    }

    /// Removes a new container if one of another node has its name: a client of another manager may have made it meanwhile. Both
    /// may be removed then, as the managers do not wait for each other.
    async fn keep_unique(&self, engine: &Engine, response: Response) -> Result<Response> {
        let (head, body) = response.into_parts();
        let body = to_bytes(body, usize::MAX).await;
        let body = body.map_err(broken)?;
        let created: Value = read(&body)?;
        let id = created["Id"].as_str().unwrap_or_default();
        let checked = async {
            let name = engine.client.container(id).await?.name;
            self.places().await?.complete()?.check_name(&name, id)
        };
        if let Err(error) = checked.await {
            engine.client.remove_container(id, true).await?;
            return Err(error);
        }
        Ok(Response::from_parts(head, Body::from(body)))
    }

    /// Gives a container another name, which no other one may have.
    pub(super) async fn rename(&self, old: &str, new: &str, request: Request) -> Result<Response> {
        let _order = self.0.placing.lock().await;
        let places = self.places().await?;
        let (_, engine) = places.find(old)?;
        let container = engine.client.container(old.trim_start_matches('/')).await?;
        let engine = engine.clone();
        places.complete()?.check_name(new, &container.id)?;
        let response = pass(&engine, request).await?;
        if !response.status().is_success() {
            return Ok(response);
        }
        let checked = async {
            self.places()
                .await?
                .complete()?
                .check_name(new, &container.id)
        };
        if let Err(error) = checked.await {
            let back = format!(
                "/containers/{}/rename?name={}",
                container.id, container.name
            );
            let back = Request::builder().method(Method::POST).uri(back);
            let back = back.body(Body::empty()).map_err(broken)?;
            pass(&engine, back).await?;
            return Err(error);
        }
        Ok(response)
    }
}

/// Copies an image from another node, if one has it.
async fn copy_image(client: &SharedApi, name: String) {
    let pull = ImagePull {
        name,
        is_copy: true,
        ..ImagePull::default()
    };
    if let Ok(mut events) = client.pull_image(&pull).await {
        while let Ok(Some(event)) = events.next().await {
            if !matches!(event, PullEvent::Progress(_)) {
                return;
            }
        }
    }
}
