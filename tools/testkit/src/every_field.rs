//! Valid specs that together set every field in the schema. Every referenced object's name starts with
//! `valkey-`, and no two fields refer to the same object.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use valkey_cluster_core::api;

/// Returns the specs that are safe to allow even when several tenants share the Kubernetes cluster.
pub fn permitted_specs() -> Vec<Value> {
    let mut specs = vec![pod_spec(), scheduling_spec(), network_spec(), valkey_io_spec(), import_spec()];
    for backend in ["s3", "gcs", "workloadIdentity", "azure", "persistentVolumeClaim"] {
        specs.push(json!({ "shards": 1, "backup": backup(&storage(backend, "backup")) }));
        let backup = json!({ "name": "latest", "ifMissing": "Fail", "pointInTime": "2026-01-02T03:04:05Z",
            "replayJournal": true, "skipUpTo": "20260102T030405Z-3f2a9c1e", "storage": storage(backend, "restore") });
        specs.push(
            json!({ "shards": 1, "restore": { "backup": backup, "serviceAccountName": "valkey-reader" } }),
        );
        let mut files = storage(backend, "rdb");
        files.as_object_mut().unwrap().remove("encryption");
        let rdb = json!({ "files": ["dump.rdb"], "storage": files });
        specs.push(json!({ "shards": 1, "restore": { "rdb": rdb, "serviceAccountName": "valkey-reader" } }));
    }
    specs
}

/// Returns the specs with unrestricted network rules, which must be rejected when several tenants share the
/// Kubernetes cluster.
pub fn open_network_specs() -> [Value; 3] {
    let everywhere = json!([{ "ipBlock": { "cidr": "0.0.0.0/0" } }]);
    let rules = json!([{ "to": everywhere, "ports": [{ "port": 1, "endPort": 65535, "protocol": "TCP" }] }]);
    let all = [
        json!({ "egress": { "enabled": true, "members": rules } }),
        json!({ "egress": { "enabled": true, "transfers": rules } }),
        json!({ "allowedClients": everywhere }),
    ];
    all.map(|networking| json!({ "shards": 1, "networking": networking }))
}

fn resources() -> Value {
    json!({ "limits": { "memory": "1Gi" }, "requests": { "cpu": "100m" } })
}

fn pod_spec() -> Value {
    let probe = json!({ "tcpSocket": { "port": 8000 } });
    let key_ref = |kind: &str, name: &str| json!({ kind: { "name": name, "key": "key" } });
    let sidecar = json!({
        "name": "sidecar", "image": "registry.example/sidecar:1", "imagePullPolicy": "Always",
        "command": ["run"], "args": ["now"], "workingDir": "/tmp", "restartPolicy": "Always",
        "env": [
            { "name": "A", "valueFrom": key_ref("secretKeyRef", "valkey-variable") },
            { "name": "B", "valueFrom": key_ref("configMapKeyRef", "valkey-setting") },
        ],
        "envFrom": [{ "secretRef": { "name": "valkey-variables" } }, { "configMapRef": { "name": "valkey-settings" } }],
        "ports": [{ "containerPort": 8000 }], "resources": resources(),
        "resizePolicy": [{ "resourceName": "cpu", "restartPolicy": "NotRequired" }],
        "livenessProbe": probe, "readinessProbe": probe, "startupProbe": probe,
        "lifecycle": { "preStop": { "exec": { "command": ["stop"] } } }, "securityContext": { "runAsUser": 1000 },
        "stdin": false, "stdinOnce": false, "tty": false,
        "terminationMessagePath": "/tmp/end", "terminationMessagePolicy": "File",
    });
    let server = json!({ "name": "server", "envFrom": [{ "secretRef": { "name": "valkey-server" } }] });
    let profile = json!({ "type": "Localhost", "localhostProfile": "valkey" });
    let security = json!({
        "runAsUser": 1000, "runAsGroup": 1000, "runAsNonRoot": true, "fsGroup": 1000, "fsGroupChangePolicy": "Always",
        "supplementalGroups": [1000], "supplementalGroupsPolicy": "Strict", "seLinuxChangePolicy": "Recursive",
        "appArmorProfile": profile, "seccompProfile": profile,
        "seLinuxOptions": { "level": "s0", "role": "", "type": "container_t", "user": "" },
        "sysctls": [{ "name": "net.ipv4.tcp_syncookies", "value": "1" }],
        "windowsOptions": { "gmsaCredentialSpec": "a", "gmsaCredentialSpecName": "a", "hostProcess": false, "runAsUserName": "a" },
    });
    let metadata =
        json!({ "labels": { "prometheus.io/job": "a" }, "annotations": { "prometheus.io/scrape": "true" } });
    json!({
        "shards": 1, "image": "docker.io/valkey/valkey:9.1.4", "imagePullSecrets": [{ "name": "valkey-registry" }],
        "serviceAccountName": "valkey-member", "containers": [server, sidecar], "podSecurityContext": security,
        "podMetadata": metadata, "serviceMetadata": metadata, "resources": resources(),
        "exporter": { "enabled": true, "image": "registry.example/sidecar:2", "args": ["--debug"],
            "resources": resources(), "securityContext": { "runAsUser": 1000 } },
        "modules": [{ "path": "/usr/lib/valkey/libjson.so", "args": ["a"] }],
    })
}

fn scheduling_spec() -> Value {
    let mode = json!({ "mode": "Disabled" });
    let spread = json!({ "pods": mode, "primaries": mode, "shard": mode });
    let pool = json!({ "matchExpressions": [{ "key": "pool", "operator": "Exists" }] });
    json!({
        "shards": 2, "replicas": 1, "maxDisruptedShards": 1, "paused": false, "purgeKeysOnRebalance": false,
        "canaryShards": 1, "deletionProtection": false, "restartedAt": "today", "terminationGracePeriodSeconds": 60,
        "maxBorrowedMemory": "100%",
        "config": { "maxmemory-policy": "noeviction" }, "podDisruptionBudget": { "mode": "Cluster" },
        "failoverPolicy": { "mode": "Fast", "fencing": false, "giveUpShardAfterSeconds": 600 },
        "balance": { "by": "CPU", "mode": "Report", "tolerancePercent": 25, "windowSeconds": 300 },
        "scheduling": {
            "node": { "spread": spread }, "zone": { "spread": spread, "pinning": { "zones": ["a"] } },
            "nodeSelector": { "pool": "a" }, "priorityClassName": "valkey-priority",
            "affinity": { "nodeAffinity": { "preferredDuringSchedulingIgnoredDuringExecution": [{ "weight": 1, "preference": pool }] } },
            "tolerations": [{ "key": "valkey", "operator": "Equal", "value": "a", "effect": "NoExecute", "tolerationSeconds": 1 }],
            "topologySpreadConstraints": [{ "maxSkew": 1, "topologyKey": "rack", "whenUnsatisfiable": "ScheduleAnyway" }],
        },
    })
}

/// Returns a user with these fields, plus the fields common to `spec.users` and `spec.acl.users`.
fn user(mut fields: Value) -> Value {
    let common = json!({
        "permissions": "+info", "commands": { "allow": ["@read"], "deny": ["keys"] }, "channels": { "patterns": ["a"] },
        "keys": { "readOnly": ["a"], "readWrite": ["b"], "writeOnly": ["c"] },
        "databases": { "ids": [0], "allDbs": false, "resetDbs": false },
    });
    fields.as_object_mut().unwrap().extend(common.as_object().unwrap().clone());
    fields
}

fn network_spec() -> Value {
    let ca = json!([{ "secretName": "valkey-clients", "key": "ca" }, { "configMapName": "valkey-bundle" }]);
    json!({
        "shards": 2,
        "users": [user(json!({ "name": "default", "enabled": true, "nopass": false, "resetpass": false,
            "passwordSecret": { "name": "valkey-users", "keys": ["app"], "generate": false } }))],
        "networking": {
            "addresses": "Service", "clientMode": "Cluster", "minReachableSeconds": 1,
            "clusterDomain": "cluster.local", "perNodeServices": {},
            "allowedClients": [{ "podSelector": { "matchLabels": { "app": "shop" } } }], "egress": { "enabled": true },
            "discovery": { "preferredEndpointType": "Hostname" },
            "tls": { "certificates": { "server": { "secretName": "valkey-tls" } },
                "clientAuth": { "mode": "Optional", "certificateUser": "CN", "ca": ca } },
            "external": { "mode": "LoadBalancer", "domain": "valkey.example.com", "loadBalancerClass": "example.com/a",
                "loadBalancerSourceRanges": ["192.0.2.0/24"], "serviceAnnotations": { "prometheus.io/probe": "true" } },
        },
    })
}

/// Returns a spec with the alternative field names of the valkey.io API, such as `replicasPerShard` and
/// `acl`.
fn valkey_io_spec() -> Value {
    let password = json!({ "type": "Secret", "secret": { "name": "valkey-acl", "keys": ["app"] } });
    json!({
        "shards": 1, "replicasPerShard": 1,
        "acl": { "users": [user(json!({ "name": "app", "state": "Enabled", "password": password }))] },
        "networking": {
            "discovery": { "preferredEndpointType": "Hostname" },
            "tls": { "certificates": { "server": { "secretName": "valkey-gateway" } }, "clientAuth": "Required" },
            "external": { "mode": "SNI", "domain": "valkey.example.com", "port": 443 },
        },
    })
}

fn import_spec() -> Value {
    let server = json!({
        "address": "old.example:6379", "follow": true, "forceCutOver": false, "masterName": "mymaster",
        "psyncCommands": ["psync"], "secretName": "valkey-old", "tls": { "caSecretName": "valkey-old-ca" },
    });
    let restore =
        json!({ "server": server, "excludeKeys": ["a"], "sourceDatabases": [0], "resources": resources() });
    json!({ "shards": 1, "restore": restore })
}

fn backup(storage: &Value) -> Value {
    let name = "20261225T060000Z-3f2a9c1e";
    json!({
        "storage": storage, "schedule": "@daily", "consistency": "Shard", "onShardLoss": "Refill", "verify": true,
        "continuous": true, "continuousIntervalSeconds": 1, "serviceAccountName": "valkey-writer", "resources": resources(),
        "keep": { "last": 7, "days": 1, "pinned": [name], "released": [name] },
    })
}

/// Returns a storage spec for `backend`. `purpose` goes into the referenced objects' names to keep them
/// unique.
fn storage(backend: &str, purpose: &str) -> Value {
    let name = |what: &str| format!("valkey-{purpose}-{what}");
    let (endpoint, login, ca) = ("https://storage.example", name("login"), name("ca"));
    let mut storage = match backend {
        "s3" => {
            json!({ "s3": { "bucket": "backups", "region": "eu", "addressingStyle": "Path", "endpoint": endpoint,
            "secretName": login, "caSecretName": ca, "serverSideEncryption": { "algorithm": "aws:kms", "kmsKeyId": "a" } } })
        }
        "gcs" => {
            json!({ "gcs": { "bucket": "backups", "endpoint": endpoint, "secretName": login, "caSecretName": ca } })
        }
        "workloadIdentity" => json!({ "gcs": { "bucket": "backups", "workloadIdentity": true } }),
        "azure" => json!({ "azure": { "account": "shop", "container": "backups", "endpoint": endpoint,
            "secretName": login, "caSecretName": ca } }),
        _ => json!({ "persistentVolumeClaim": { "claimName": name("claim") } }),
    };
    storage["path"] = json!("shop");
    storage["encryption"] = json!({ "secretName": name("key") });
    storage["proxy"] = json!({ "url": "http://proxy.example:3128", "secretName": name("proxy") });
    storage
}

/// Returns the JSON pointer and value of every scalar, empty array and empty object.
pub fn leaves(value: &Value) -> Vec<(String, &Value)> {
    let children: Vec<(String, &Value)> = match value {
        Value::Object(fields) => fields.iter().map(|(key, child)| (key.replace('/', "~1"), child)).collect(),
        Value::Array(items) => {
            items.iter().enumerate().map(|(index, child)| (index.to_string(), child)).collect()
        }
        _ => Vec::new(),
    };
    if children.is_empty() {
        return vec![(String::new(), value)];
    }
    let mut all = Vec::new();
    for (segment, child) in children {
        all.extend(leaves(child).into_iter().map(|(rest, leaf)| (format!("/{segment}{rest}"), leaf)));
    }
    all
}

/// Returns the schema fields that none of the specs sets, as paths such as `spec.a[].b`.
pub fn fields_without_example() -> BTreeSet<String> {
    let crd = serde_json::to_value(api::crd()).unwrap();
    let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
    let specs: Vec<Value> = permitted_specs().into_iter().chain(open_network_specs()).collect();
    let mut missing = BTreeSet::new();
    collect_missing("spec", schema, &specs.iter().collect::<Vec<_>>(), &mut missing);
    for field in api::unsupported_fields::FIELDS {
        missing.remove(&field.path());
    }
    missing
}

fn collect_missing(path: &str, schema: &Value, examples: &[&Value], missing: &mut BTreeSet<String>) {
    if examples.is_empty() {
        missing.insert(path.to_owned());
        return;
    }
    for (name, property) in schema["properties"].as_object().into_iter().flatten() {
        let values: Vec<&Value> = examples.iter().filter_map(|example| example.get(name)).collect();
        collect_missing(&format!("{path}.{name}"), property, &values, missing);
    }
    if schema["items"].is_object() {
        let items: Vec<&Value> = examples.iter().filter_map(|example| example.as_array()).flatten().collect();
        collect_missing(&format!("{path}[]"), &schema["items"], &items, missing);
    }
}
