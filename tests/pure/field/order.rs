//! The order of the broker names in a route, over which some producers hash their keys.

use namesrv::settings::Settings;
use serde_json::Value;

use super::world::{World, addr, register, unregister};
use testkit::hash_order::{of_brokers, of_queues};
use testkit::request::Request;
use testkit::requests::{put_kv, route};

/// The names in `brokerDatas`, and in `queueDatas`.
fn names(world: &mut World, request: &Request) -> [Vec<String>; 2] {
    let route: Value = serde_json::from_str(&world.text(request)).unwrap();
    ["brokerDatas", "queueDatas"].map(|list| {
        let name = |item: &Value| item["brokerName"].as_str().unwrap().to_owned();
        route[list].as_array().unwrap().iter().map(name).collect()
    })
}

fn in_order_of_java(names: &[String]) -> [Vec<String>; 2] {
    [of_brokers(names.to_vec()), of_queues(names.to_vec())]
}

/// Registers `b-0` and so on. Every third is in the zone east.
fn cluster_of(world: &mut World, count: usize) -> Vec<String> {
    let names: Vec<_> = (0..count).map(|n| format!("b-{n}")).collect();
    for (n, name) in names.iter().enumerate() {
        let zone = if n % 3 == 0 { "east" } else { "west" };
        world.join(&register(name, 0, n, &["t", "u"]).with("__ZONE_NAME", zone));
    }
    names
}

#[test]
fn f84_routes_have_the_order_of_java_at_every_width() {
    let mut world = World::without_oracle(&[]);
    let mut joined = Vec::new();
    let letters = ["broker-a", "broker-b", "代理-😀", "a/b", &"long-".repeat(9)].map(String::from);
    for name in letters.into_iter().chain((0..95).map(|n| format!("b-{n}"))) {
        world.join(&register(&name, 0, joined.len(), &["t", "u"]));
        joined.push(name);
        assert_eq!(names(&mut world, &route("t")), in_order_of_java(&joined));
        if joined.len() == 2 {
            assert_eq!(
                names(&mut world, &route("t")),
                [["broker-b", "broker-a"]; 2]
            );
        }
    }
}

#[test]
fn f85_servers_agree_on_the_order_whatever_their_history() {
    let (mut fresh, mut old) = (World::without_oracle(&[]), World::without_oracle(&[]));
    cluster_of(&mut fresh, 12);
    for n in (0..60).rev() {
        old.join(&register(&format!("b-{n}"), 0, n, &["t", "u"]));
    }
    for n in 12..60 {
        old.ask(&unregister(&format!("b-{n}"), 0, n));
    }
    let expected = names(&mut fresh, &route("t"));
    assert_eq!(names(&mut old, &route("t")), expected);
    old.restart();
    assert_eq!(names(&mut old, &route("t")), expected);
}

#[test]
fn zones_and_drains_keep_the_order_of_the_whole_route() {
    let mut world = World::without_oracle(&[]);
    let all = cluster_of(&mut world, 30);
    let only = |is_kept: &dyn Fn(&String) -> bool| {
        let kept = in_order_of_java(&all).map(|list| list.into_iter().filter(is_kept));
        let kept = kept.map(Vec::from_iter);
        assert_ne!(kept, in_order_of_java(&kept[0]), "a smaller table");
        kept
    };
    let is_east = |name: &String| name[2..].parse::<u32>().unwrap() % 3 == 0;
    let zoned = route("t").with("__ZONE_MODE", "true");
    let zoned = zoned.with("__ZONE_NAME", "east");
    assert_eq!(names(&mut world, &zoned), only(&is_east));
    for (mark, expected) in [
        ("readonly", in_order_of_java(&all)),
        ("hide", only(&is_east)),
    ] {
        for name in all.iter().filter(|name| !is_east(name)) {
            world.ask(&put_kv("NAMESRV_DRAIN", name, mark));
        }
        assert_eq!(names(&mut world, &route("t")), expected);
    }
}

#[test]
fn a_view_keeps_the_order() {
    let mut world = World::without_oracle(&[]);
    let all = cluster_of(&mut world, 30);
    let mut settings = Settings::default();
    let views = format!("[v]\nclients=::/0\n{}=outside:1\n", addr(7));
    settings.set_views(views.as_bytes()).unwrap();
    world.node.server.give_own_address(world.conn);
    world.node.server.reload_with(settings);
    world.node.server.settle(usize::MAX, None);
    assert!(world.text(&route("t")).contains("outside:1"));
    assert_eq!(names(&mut world, &route("t")), in_order_of_java(&all));
}

/// A permission of one digit is changed in its text.
#[test]
fn a_drain_takes_only_the_permission_to_write() {
    let mut world = World::without_oracle(&[]);
    for perm in 0..16 {
        for name in ["a", "drained", "z"] {
            let n = usize::from(name.as_bytes()[0]);
            let request = register(name, 0, n, &[&format!("t{perm}"), "u"]);
            world.join(&request.with_spec(|spec| spec.topics[0].perm = perm));
        }
    }
    world.ask(&put_kv("NAMESRV_DRAIN", "drained", "readonly"));
    for perm in 0..16 {
        let text = world.text(&route(&format!("t{perm}")));
        for (name, perm) in [("a", perm), ("drained", perm & !2), ("z", perm)] {
            let entry = format!(r#"{{"brokerName":"{name}","perm":{perm},"#);
            assert!(text.contains(&entry), "{entry} {text}");
        }
    }
}

#[test]
fn queue_order_name_sorts_routes() {
    let mut world = World::without_oracle(&[("namesrv.queueOrder", "name")]);
    let mut all = cluster_of(&mut world, 24);
    all.sort();
    assert_eq!(names(&mut world, &route("t")), [&all[..]; 2]);
    world.node.set_settings(&[("namesrv.queueOrder", "java")]);
    assert_eq!(names(&mut world, &route("t")), in_order_of_java(&all));
}

/// Short names and numbers are copied in another way than long ones.
#[test]
fn queues_are_exact_with_names_and_numbers_of_any_length() {
    let mut world = World::without_oracle(&[]);
    let mut expected = std::collections::BTreeMap::new();
    for n in 0..40 {
        let (name, count) = ("x".repeat(n + 1), 10_i32.pow(n as u32 % 10));
        world.join(&register(&name, 0, n, &["t", "u"]).with_spec(|spec| {
            (spec.topics[0].read, spec.topics[0].write) = (count, count);
        }));
        let text = format!(
            r#"{{"brokerName":"{name}","perm":6,"readQueueNums":{count},"topicSysFlag":0,"writeQueueNums":{count}}}"#
        );
        expected.insert(name, text);
    }
    let texts = of_queues(expected.keys()).into_iter();
    let texts: Vec<_> = texts.map(|name| &*expected[name]).collect();
    for version in [400, 479] {
        let text = world.text(&route("t").with_version(version));
        let (_, queues) = text.split_once("\"queueDatas\":").unwrap();
        assert_eq!(queues, format!("[{}]}}", texts.join(",")));
    }
}
