//! The consumer groups that are connected to the master.

use serde_json::{Value, json};

use super::scene::Scene;
use testkit::request::RegisterSpec;

/// The body of `GET_CONSUMER_CONNECTION_LIST`.
fn connected(model: &str, topic: &str, clients: &[(&str, i32)]) -> Value {
    let clients = clients
        .iter()
        .map(|(language, version)| json!({"language": language, "version": version}));
    json!({"connectionSet": Vec::from_iter(clients), "messageModel": model, "subscriptionTable": {topic: {}}})
}

#[test]
#[ignore = "waits: a new controller needs a second to lead"]
fn broadcasting_groups_that_forget_offsets_must_each_be_accepted() {
    let scene = Scene::new();
    scene.master.state().consumers = json!({
        "old": connected("BROADCASTING", "t", &[("JAVA", 401)]),
        "mixed": connected("BROADCASTING", "t", &[("JAVA", 479), ("JAVA", 441)]),
        "untested": connected("BROADCASTING", "t", &[("CPP", 479)]),
        "fixed": connected("BROADCASTING", "t", &[("JAVA", 409), ("JAVA", 453), ("GO", 317)]),
        "clustered": connected("CLUSTERING", "t", &[("JAVA", 401)]),
        "elsewhere": connected("BROADCASTING", "other", &[("JAVA", 401)]),
    });
    let pause = "ba --pause-consumers";
    scene.assert_refuses(
        &format!("{pause} --dry-run"),
        "messages: mixed, old, untested. ",
    );
    let two = format!("{pause} --accept-group old --accept-group untested");
    scene.assert_refuses(&two, "messages: mixed. ");
    scene
        .start(&format!("{two} --accept-group mixed --dry-run"))
        .ends(0, &["mixed, old, untested (overridden by --accept-group)"]);
    scene.assert_switches("ba", &[]);
}

#[test]
#[ignore = "waits: a new controller needs a second to lead"]
fn retries_of_a_group_without_offsets_are_found_by_its_subscription() {
    let scene = Scene::new();
    scene.master.state().consumers["new"] = connected("CLUSTERING", "t", &[("JAVA", 479)]);
    scene.master.state().retrying = "t@new";
    scene.master.state().retries = Some(3);
    scene.assert_refuses("ba", "within the last minute: new.");

    scene.master.state().retries = None;
    let run = scene.start_held("ba");
    // Its last retries are reported after it has left.
    scene.master.state().consumers["new"] = Value::Null;
    scene.master.state().retries = Some(1);
    run.ends(1, &["was not switched", "within the last minute: new."]);
}

#[test]
#[ignore = "waits: a new controller needs a second to lead"]
fn go_consumers_get_a_warning_unless_they_are_paused() {
    let scene = Scene::new();
    scene.master.state().consumers = json!({
        "gophers": connected("CLUSTERING", "t", &[("GO", 317)]),
        "broadcast": connected("BROADCASTING", "t", &[("GO", 317)]),
        "java": connected("CLUSTERING", "t", &[("JAVA", 479)]),
    });
    let text = scene.start("ba --pause-consumers --dry-run").ends(0, &[]);
    assert!(!text.contains("Go consumers"), "{text}");
    scene.assert_switches("ba", &["warning: Go consumers are connected: gophers. "]);
}

#[test]
#[ignore = "waits: a new controller needs a second to lead"]
fn proxies_are_found_at_any_master_that_has_their_topic() {
    const TOPIC: &str = "DefaultHeartBeatSyncerTopic";
    let (scene, pause) = (Scene::new(), "ba --pause-consumers --dry-run");
    let [other, _slave] = scene.add_group("bc", &["t", TOPIC]);
    assert!(!scene.start(pause).ends(0, &[]).contains("prox"));
    let proxies =
        json!({format!("CID_{TOPIC}"): connected("BROADCASTING", TOPIC, &[("JAVA", 441)])});
    other.state().consumers = proxies.clone();
    scene.assert_refuses(pause, "behind the proxies cannot be seen");

    // The proxies' own group needs no --accept-group, although their client is old.
    scene.register(
        &scene.second,
        &scene.master.member,
        RegisterSpec::new(&["t", TOPIC], 2),
    );
    scene.master.state().topics[TOPIC] = json!({});
    scene.master.state().consumers = proxies;
    scene
        .start(&format!("{pause} --accept-skipped-broadcasts"))
        .ends(0, &["can skip messages"]);
}
