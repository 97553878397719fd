//! `top`: shows what keeps a cluster busy, or the load per shard and slot.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::{Result, bail};
use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::ListParams;
use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::api::desired;
use valkey_cluster_core::api::working_spec::in_effect;
use valkey_cluster_core::model::valkey_config::SLOT_STATISTICS;

use crate::activity::{Activity, sample_member};
use crate::connection::Connection;
use crate::hot_spots::{busiest_clients, failed_logins, slow_commands};
use crate::in_pod::Nodes;
use crate::load::read_load;
use crate::render::activity::{PodNames, render_activity};
use crate::render::load::{render_load, render_moving_slots};
use crate::render::slot_sample::render_sample;
use crate::terminal::{Screen, print_line, print_note};

/// Runs the command. Returns whether all members replied.
///
/// # Errors
/// If the cluster or its Pods cannot be read.
pub async fn run(connection: &Connection, name: &str) -> Result<bool> {
    let cluster = connection.cluster(name).await?;
    let (samples, errors) = sample_members(connection, &cluster).await?;
    let pods = client_pods(connection, &samples).await;
    print_line(&render_activity(&cluster, &samples, &pods, &Screen::default().style()).join("\n"));
    errors.iter().for_each(print_note);
    Ok(errors.is_empty())
}

/// Runs the command with `--slots`.
///
/// # Errors
/// If the cluster cannot be read, or its load is not known.
pub async fn show_slots(connection: &Connection, name: &str) -> Result<bool> {
    let cluster = connection.cluster(name).await?;
    let style = Screen::default().style();
    let why = match read_load(connection, &cluster).await {
        Ok(facts) => {
            print_line(&render_load(&cluster, &facts, &style).join("\n"));
            return Ok(true);
        }
        Err(why) => why,
    };
    if let Some(lines) = render_moving_slots(&cluster, &style) {
        print_line(&lines.join("\n"));
    }
    let (samples, errors) = sample_members(connection, &cluster).await?;
    let slots: Vec<_> = samples.iter().flat_map(|sample| sample.slots.iter().copied()).collect();
    let notes: BTreeSet<&String> =
        errors.iter().chain(samples.iter().flat_map(|sample| &sample.gaps)).collect();
    if slots.is_empty() {
        let cause = notes.first().map_or("no primary has slots", |note| note.as_str());
        bail!("the load on {name} is unknown: {cause}; from the operator: {why}");
    }
    print_line(&render_sample(&cluster, &slots, &style).join("\n"));
    notes.into_iter().for_each(print_note);
    Ok(errors.is_empty())
}

/// Samples all members at once. Also returns an error message for each one that did not reply.
async fn sample_members(
    connection: &Connection,
    cluster: &ValkeyCluster,
) -> Result<(Vec<Activity>, Vec<String>)> {
    let nodes = Nodes::as_operator(connection, cluster).await;
    let members = connection.members(&cluster.name_any()).await?;
    let keeps_setting =
        desired(&in_effect(cluster)).is_ok_and(|spec| spec.config.contains_key(SLOT_STATISTICS));
    let (mut samples, mut errors) = (Vec::new(), Vec::new());
    for result in join_all(members.iter().map(|pod| sample_member(&nodes, pod, keeps_setting))).await {
        match result {
            Ok(sample) => samples.push(sample),
            Err(error) => errors.push(format!("{error:#}")),
        }
    }
    Ok((samples, errors))
}

/// Looks up the listed clients among the namespace's Pods. The others are shown by address.
async fn client_pods(connection: &Connection, samples: &[Activity]) -> PodNames {
    let clients = busiest_clients(samples).into_iter().map(|client| client.ip);
    let slow = slow_commands(samples).into_iter().map(|command| command.ip);
    let logins = failed_logins(samples).into_iter().map(|logins| logins.ip);
    let addresses: BTreeSet<IpAddr> = clients.chain(slow).chain(logins).flatten().collect();
    let look_up = |ip: IpAddr| async move {
        let running = ListParams::default().fields(&format!("status.podIP={ip},status.phase=Running"));
        let pods = connection.namespaced::<Pod>().list_metadata(&running).await.ok()?.items;
        // Pods on the host network share their worker's address.
        let [pod] = pods.as_slice() else { return None };
        Some((ip, pod.name_any()))
    };
    join_all(addresses.into_iter().map(look_up)).await.into_iter().flatten().collect()
}
