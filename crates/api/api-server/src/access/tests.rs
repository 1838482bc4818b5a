//! Each grant against every operation. The cluster test `roles` checks the answers.

use std::collections::BTreeSet;
use std::sync::Arc;

use api::AccessRole::{Admin, Discover, Operate, Read};
use api::operations::*;
use api::{Client, ClientError};
use serde::de::DeserializeOwned;

use super::restricted::Grant;

/// Some value of an argument's type.
fn example<T: DeserializeOwned>() -> T {
    let candidates = [
        "{}",
        r#"{"Version":1,"Spec":{"Name":"x","Data":""}}"#,
        r#"{"Version":1,"Spec":{}}"#,
        r#"{"Name":"x","Data":""}"#,
        r#"{"Name":"x","Role":"read"}"#,
        r#"{"Name":"x"}"#,
        r#"{"Address":"192.0.2.50"}"#,
        r#"{"Prefixes":[]}"#,
        r#"{"Port":80,"Protocol":"tcp"}"#,
        r#"{"Renew":"x"}"#,
        r#"{"Ports":[],"Firewall":"obey"}"#,
        &serde_json::to_string(&model::spec::TakeoverRecord::default()).unwrap(),
        r#"{"Names":[]}"#,
        r#"{"Place":{},"Repository":{},"Cluster":"","MaxPauseMs":1,"CommandTimeoutMs":1,"Step":{"Save":[]}}"#,
        r#"{"Key":"x","Secret":"x","Replicas":1}"#,
        r#"{"Registry":"x","Login":{"User":"x","Password":"x"}}"#,
        r#"{"Restart":{"Name":"x"}}"#,
        r#"{"Name":"x","Chain":"x","Key":"x"}"#,
    ];
    let found = candidates
        .iter()
        .find_map(|it| serde_json::from_str(it).ok());
    found.unwrap_or_else(|| panic!("no example of {}", std::any::type_name::<T>()))
}

macro_rules! argument {
    (path) => {
        "x"
    };
    (text) => {
        "x"
    };
    (list) => {
        &[]
    };
    (upload) => {
        Archive::default()
    };
    (millis) => {
        Duration::ZERO
    };
    (option) => {
        Default::default()
    };
    (param) => {
        Default::default()
    };
    ($other:ident) => {
        &example()
    };
}

macro_rules! call_all {
    ($($(#[$doc:meta])* fn $name:ident $([$case:ident: $of:ty = $all:expr])? ($($place:ident $argument:ident: $type:ty),*)
        -> $form:ident $output:ty = $method:ident $route:literal $limit:ident;)*) => {
        /// Name, method and error of each operation.
        async fn call_all(api: &dyn NodeApi) -> Vec<(&'static str, &'static str, ClientError)> {
            let mut all = Vec::new();
            $($(for $case in $all)? {
                let error = api.$name($($case,)? $(argument!($place)),*).await.err().unwrap();
                all.push((stringify!($name), stringify!($method), error));
            })*
            all
        }
    };
}

api::operations!(call_all);

/// The reads that are refused, and the writes that are passed on.
async fn exceptions(grant: Grant) -> [BTreeSet<&'static str>; 2] {
    let api = grant.restrict(Arc::new(Client::new("/nowhere/netd.sock")));
    let [mut refused, mut passed] = [BTreeSet::new(), BTreeSet::new()];
    for (name, method, error) in call_all(&*api).await {
        let is_passed = matches!(error, ClientError::SocketMissing { .. });
        let message = error.to_string();
        let is_named = message.contains(name) || message.starts_with("a deploy needs");
        let is_explained = error.status() == Some(403) && is_named;
        assert!(is_passed || is_explained, "{name}: {error}");
        match (method, is_passed) {
            ("GET", false) => refused.insert(name),
            ("POST", true) => passed.insert(name),
            _ => false,
        };
    }
    [refused, passed]
}

fn names(lists: &[&'static str]) -> BTreeSet<&'static str> {
    lists.iter().flat_map(|it| it.split_whitespace()).collect()
}

#[tokio::test]
async fn each_role_has_its_operations_and_no_others() {
    let secrets = "back_up unlock_key join_tokens tokens save_images export_volume export_volume_on \
        export_container container_changes stat_file read_files process_table takeover";
    let details = "doctor flows drops dns dns_counts trace members convergence service_logs task_logs list_data data \
        node_audits node_denials denials policy_rules suggest_policy node_traffic traffic addresses blocks \
        canaries http_routes http_counters http_traffic \
        cluster_trace history node_history node_metrics task_usage service_usage overview node_work task_container \
        volume_size list_cluster_volumes volume_owner check_volume stack_history container_logs container_size wait_for_container processes usage \
        node_usage backup_status list_backups await_change problems proxy certificates alerts";
    let changes = "volume_claims unmoved_volumes plan_action run_job rebalance scale restart_service roll_back abort_canary hold_stack roll_back_stack restart_container drain ready update_service update_node";
    for (grant, refused, passed) in [
        (Grant::Role(Discover), &[secrets, details][..], ""),
        (
            Grant::NodeWithTask,
            &[secrets, details],
            "check_token volume_claims unmoved_volumes",
        ),
        (
            Grant::Role(Read),
            &[secrets],
            "volume_claims unmoved_volumes",
        ),
        (Grant::Role(Operate), &[secrets], changes),
    ] {
        let expected = [names(refused), names(&[passed])];
        assert_eq!(exceptions(grant).await, expected, "{grant:?}");
    }
}

#[tokio::test]
async fn admin_has_all_operations_and_a_node_has_three() {
    let passed = async |grant: Grant| {
        let api = grant.restrict(Arc::new(Client::new("/nowhere/netd.sock")));
        let all = call_all(&*api).await.into_iter();
        let (passed, refused): (Vec<_>, Vec<_>) = all.partition(|it| it.2.status().is_none());
        let passed: BTreeSet<_> = passed.into_iter().map(|it| it.0).collect();
        (passed, refused.len())
    };
    assert_eq!(passed(Grant::Role(Admin)).await.1, 0);
    assert_eq!(
        passed(Grant::Role(api::AccessRole::Metrics)).await.0,
        names(&[])
    );
    assert_eq!(
        passed(Grant::Node).await.0,
        names(&["catalog catalog_changes check_token volume_claims unmoved_volumes"])
    );
}
