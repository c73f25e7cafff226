//! `tuning/broker-metadata`, with a stand-in for `mqadmin`. `controller::health` runs it with real brokers.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use serde_json::{Value, json};

use testkit::harness::{Ended, Home};

/// Exports the files in `broker`, and records each list that it should create.
const MQADMIN: &str = r#"#!/bin/sh
case $1 in
  exportMetadata) cp broker/* "$4" ;;
  *) cp "$3" "$1" ;;
esac && echo "$1 success"
"#;

fn write_metadata(home: &Home, folder: &str, groups: &Value, topics: &Value) {
    fs::create_dir_all(home.path(folder)).unwrap();
    for (file, content) in [
        (
            "subscriptionGroup.json",
            json!({"subscriptionGroupTable": groups}),
        ),
        ("topic.json", json!({"topicConfigTable": topics})),
    ] {
        fs::write(home.path(folder).join(file), content.to_string()).unwrap();
    }
}

#[test]
#[ignore = "containers: needs jq"]
fn load_creates_what_is_missing_and_names_what_differs() {
    let home = Home::new();
    fs::write(home.path("mqadmin"), MQADMIN).unwrap();
    fs::set_permissions(home.path("mqadmin"), Permissions::from_mode(0o755)).unwrap();
    let load = || {
        let mut script = Command::new(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/tuning/broker-metadata"
        ));
        script
            .args(["load", "b:1", "saved"])
            .env("MQADMIN", "./mqadmin");
        Ended::from(script.current_dir(home.path("")).output().unwrap())
    };
    let groups = json!({"billing": {"consumeEnable": false, "onlyInOneVersion": 1}});
    let topics = json!({"orders": {"readQueueNums": 8}, "lost": {"topicName": "lost"}});
    write_metadata(&home, "saved", &groups, &topics);

    let recreated = json!({"billing": {"consumeEnable": true}});
    write_metadata(
        &home,
        "broker",
        &recreated,
        &json!({"orders": {"readQueueNums": 4}}),
    );
    let ended = load();
    assert_eq!(ended.code, Some(1), "{ended:?}");
    assert_eq!(
        Vec::from_iter(ended.stderr.lines().filter(|line| line.starts_with("b:1"))),
        [
            r#"b:1: "billing" has consumeEnable=true, but false was saved"#,
            r#"b:1: "orders" has readQueueNums=4, but 8 was saved"#,
        ]
    );
    let created: Value = serde_json::from_str(&home.read("updateTopicList")).unwrap();
    assert_eq!(created, json!([{"topicName": "lost", "attributes": {}}]));
    assert!(!home.path("updateSubGroupList").exists());

    write_metadata(
        &home,
        "broker",
        &json!({"billing": {"consumeEnable": false}}),
        &topics,
    );
    assert_eq!(load().code, Some(0));
}
