//! Limits that are too high to reach through a socket. These tests use a server without sockets and
//! with lower limits. Each refusal must change nothing and name its reason.

use std::io::Write as _;

use namesrv::settings::Settings;
use namesrv::settings::limits::Limits;

use testkit::answer::{Answer, read_answers};
use testkit::node::Node;
use testkit::request::{Body, FilterSpec, MappingSpec, Request};
use testkit::requests::{
    BROKER, Broker, CLUSTER_INFO, SECOND_BROKER, accepted, get_kv, put_kv, route, value,
};

const NOW_MS: u64 = 10_000;

/// A node with one connection.
struct Setup {
    node: Node,
    conn: u64,
}

impl Setup {
    fn new(limits: Limits) -> Self {
        let mut node = Node::with_limits(&[], true, limits);
        let conn = node.connect();
        Self { node, conn }
    }

    fn ask(&mut self, request: &Request) -> Answer {
        let bytes = self.node.send(self.conn, &request.json_frame(), NOW_MS);
        let mut answers = read_answers(&bytes).unwrap();
        assert_eq!(answers.len(), 1);
        answers.remove(0).1
    }

    /// Answers that show everything that a refused request must not change.
    fn state(&mut self) -> Vec<Answer> {
        [
            Request::new(CLUSTER_INFO),
            Request::new(206),
            route("t"),
            route("u"),
            route("v"),
        ]
        .iter()
        .map(|request| self.ask(request))
        .collect()
    }

    /// Checks that a broker can repeat its registration after it has connected again.
    fn is_accepted_twice(&mut self, request: &Request) {
        assert_eq!(self.ask(request), accepted());
        self.conn = self.node.connect();
        assert_eq!(self.ask(request), accepted());
    }

    /// Checks that the writer refuses the request for this reason, and that nothing has changed.
    fn is_refused(&mut self, request: &Request, reason: &str) {
        let before = self.state();
        let answer = self.ask(request);
        assert_eq!((answer.code, answer.body), (1, None));
        assert_eq!(format!("{:?}", answer.remark), format!("Text({reason:?})"));
        assert_eq!(self.state(), before);
    }
}

#[test]
fn topics_of_one_registration() {
    let mut setup = Setup::new(Limits {
        topics_in_registration: 2,
        ..Limits::default()
    });
    assert_eq!(setup.ask(&BROKER.register(1, &["t", "u"])), accepted());
    let reason = "registration refused: more than 2 entries in one table of one request; a broker \
                  can send more topics with enableSplitRegistration=true";
    setup.is_refused(&BROKER.register(2, &["t", "u", "v"]), reason);
    assert_eq!(setup.ask(&BROKER.register(3, &["v", "w"])), accepted());
    for topic in ["t", "u", "v", "w"] {
        assert_eq!(setup.ask(&route(topic)).code, 0);
    }
}

#[test]
fn topics_of_all() {
    let mut setup = Setup::new(Limits {
        topics: 2,
        ..Limits::default()
    });
    assert_eq!(setup.ask(&BROKER.register(1, &["t", "u"])), accepted());
    setup.is_refused(&BROKER.register(2, &["t", "u", "v"]), "too many topics");
    // Topics that exist already count once.
    assert_eq!(
        setup.ask(&SECOND_BROKER.register(1, &["t", "u"])),
        accepted()
    );
}

#[test]
fn a_broker_whose_new_topics_are_refused_keeps_its_routes() {
    let of_tables = Limits {
        topics: 2,
        ..Limits::default()
    };
    let of_request = Limits {
        topics_in_registration: 2,
        ..Limits::default()
    };
    for limits in [of_tables, of_request] {
        let mut setup = Setup::new(limits);
        assert_eq!(setup.ask(&BROKER.register(1, &["t", "u"])), accepted());
        let grown = BROKER.register(2, &["t", "u", "v"]).json_frame();
        for now_ms in (NOW_MS..600_000).step_by(30_000) {
            setup.node.tick(now_ms);
            let answers = read_answers(&setup.node.send(setup.conn, &grown, now_ms)).unwrap();
            assert_eq!(answers[0].1.code, 1);
            assert_eq!(setup.node.snapshot().counts(), (2, 1, 1), "at {now_ms}");
        }
        setup.node.tick(800_000);
        assert_eq!(setup.node.snapshot().counts(), (0, 0, 0));
    }
}

#[test]
fn queue_entries_of_all() {
    let mut setup = Setup::new(Limits {
        pairs: 3,
        ..Limits::default()
    });
    assert_eq!(setup.ask(&BROKER.register(1, &["t", "u"])), accepted());
    setup.is_refused(
        &SECOND_BROKER.register(1, &["t", "u"]),
        "too many queue entries",
    );
    assert_eq!(setup.ask(&BROKER.unregister()), Answer::success());
    assert_eq!(
        setup.ask(&SECOND_BROKER.register(1, &["t", "u", "v"])),
        accepted()
    );
}

#[test]
fn brokers_of_all() {
    let mut setup = Setup::new(Limits {
        brokers: 1,
        ..Limits::default()
    });
    assert_eq!(setup.ask(&BROKER.register(1, &["t", "u"])), accepted());
    setup.is_refused(&SECOND_BROKER.register(1, &["t", "u"]), "too many brokers");
    assert_eq!(setup.ask(&BROKER.register(2, &["t", "v"])), accepted());
    assert_eq!(setup.ask(&BROKER.unregister()), Answer::success());
    assert_eq!(
        setup.ask(&SECOND_BROKER.register(1, &["t", "u"])),
        accepted()
    );
}

#[test]
fn brokers_with_the_same_name() {
    let mut setup = Setup::new(Limits {
        brokers_of_a_name: 1,
        ..Limits::default()
    });
    let slave = Broker {
        name: BROKER.name,
        addr: "10.0.0.9:10911",
    };
    let registration = slave.register(1, &["t", "u"]).with("brokerId", "1");
    assert_eq!(setup.ask(&BROKER.register(1, &["t", "u"])), accepted());
    let reason = "too many brokers with this name";
    setup.is_refused(&registration, reason);
}

#[test]
fn filter_servers_of_all_brokers() {
    let mut setup = Setup::new(Limits {
        filter_servers_bytes: 100,
        ..Limits::default()
    });
    let with = |broker: &Broker<'_>, names: &[&str]| {
        let list = names.iter().map(|name| (*name).to_owned()).collect();
        broker.register(1, &["t", "u"]).with_spec(|spec| {
            spec.filters = FilterSpec::List(list);
        })
    };
    setup.is_accepted_twice(&with(&BROKER, &["f1:1", "f2:2"]));
    setup.is_refused(&with(&SECOND_BROKER, &["f3:3"]), "too many filter servers");
    assert_eq!(setup.ask(&BROKER.unregister()), Answer::success());
    assert_eq!(setup.ask(&with(&SECOND_BROKER, &["f3:3"])), accepted());
}

#[test]
fn clusters_of_a_broker_name() {
    let mut setup = Setup::new(Limits {
        clusters_of_a_name: 2,
        ..Limits::default()
    });
    let from = |cluster: &str| {
        let request = BROKER.register(1, &["t", "u"]);
        request.with("clusterName", cluster)
    };
    assert_eq!(setup.ask(&from("one")), accepted());
    assert_eq!(setup.ask(&from("two")), accepted());
    let reason = "too many clusters with this broker name";
    setup.is_refused(&from("three"), reason);
    assert_eq!(setup.ask(&from("one")), accepted());
}

/// A registration with a static mapping of the topic "t" for `bname`.
fn with_mapping(broker: &Broker<'_>, bname: &str, queues: i32) -> Request {
    broker
        .register(i64::from(queues), &["t", "u"])
        .with_spec(|spec| {
            let mapping = MappingSpec {
                topic: "t".to_owned(),
                bname: bname.to_owned(),
                total_queues: 8,
                epoch: 1,
                ids: (0..queues).map(|id| (id, id)).collect(),
            };
            spec.mappings = vec![("t".to_owned(), mapping)];
        })
}

#[test]
fn static_topics_count_as_queue_entries() {
    // 2 for the topics, 1 for the mapping, 2 for its queues, and 1 for each 4 bytes of text.
    let text = "t".len() + "__global__".len() + BROKER.name.len();
    let mut setup = Setup::new(Limits {
        pairs: 5 + text / 4,
        ..Limits::default()
    });
    let with = |queues| with_mapping(&BROKER, BROKER.name, queues);
    let with_long_name = with_mapping(&BROKER, &format!("{}1234", BROKER.name), 2);
    setup.is_refused(&with(3), "too many queue entries");
    setup.is_refused(&with_long_name, "too many queue entries");
    setup.is_accepted_twice(&with(2));
    assert_eq!(setup.ask(&BROKER.unregister()), Answer::success());
    assert_eq!(setup.ask(&with(2)), accepted());
}

#[test]
fn static_mappings_of_one_topic() {
    let mut setup = Setup::new(Limits {
        mapping_entries_of_topic: 20,
        ..Limits::default()
    });
    let reason = "too many static mappings of a topic";
    setup.is_refused(&with_mapping(&BROKER, "a", 20), reason);
    setup.is_accepted_twice(&with_mapping(&BROKER, "a", 10));
    setup.is_refused(&with_mapping(&SECOND_BROKER, "b", 10), reason);
    assert_eq!(setup.ask(&BROKER.unregister()), Answer::success());
    let second = with_mapping(&SECOND_BROKER, "b", 10);
    assert_eq!(setup.ask(&second), accepted());
}

#[test]
fn bytes_of_an_inflated_body() {
    let plain = [
        &[0, 0, 0, 2][..],
        b"{}",
        &[0; 4],
        &[0, 0, 0, 2],
        b"[]",
        &[0; 4],
    ]
    .concat();
    let mut zlib = flate2::write::ZlibEncoder::new(Vec::new(), flate2::Compression::new(9));
    zlib.write_all(&plain).unwrap();
    let body = Body::Raw(zlib.finish().unwrap());
    let request = BROKER.register_body(body).with("compressed", "true");
    for (inflated_bytes, fits) in [(plain.len(), true), (plain.len() - 1, false)] {
        let mut setup = Setup::new(Limits {
            inflated_bytes,
            ..Limits::default()
        });
        if fits {
            assert_eq!(setup.ask(&request), accepted());
        } else {
            let reason = format!("registration refused: more than {inflated_bytes} bytes inflated");
            setup.is_refused(&request, &reason);
        }
    }
}

#[test]
fn bytes_of_the_key_value_tables() {
    let value_limit = Limits {
        kv_value_bytes: 10,
        ..Limits::default()
    };
    let namespace_limit = Limits {
        kv_namespace_bytes: 40,
        ..Limits::default()
    };
    let total_limit = Limits {
        kv_total_bytes: 60,
        ..Limits::default()
    };
    let too_long = "v".repeat(50);
    for (limits, reason) in [
        (value_limit, "the value is too long"),
        (namespace_limit, "the namespace would be too large"),
        (total_limit, "the key-value tables would be too large"),
    ] {
        let mut setup = Setup::new(limits);
        assert_eq!(setup.ask(&put_kv("n", "k", "short")), Answer::success());
        setup.is_refused(&put_kv("n", "k", &too_long), reason);
        setup.is_refused(&put_kv("m", "k", &too_long), reason);
        assert_eq!(setup.ask(&get_kv("n", "k")), value("short"));
        assert_eq!(setup.ask(&get_kv("m", "k")).code, 22);
    }
}

#[test]
fn bytes_of_a_body_that_should_be_small() {
    let mut setup = Setup::new(Limits {
        small_body_bytes: 100,
        ..Limits::default()
    });
    for (code, nothing) in [(217, "{}"), (318, "#"), (322, "{}")] {
        let mut request = Request::new(code)
            .with("topic", "t")
            .with("clusterName", "c")
            .with("brokerAddr", "a");
        request.body = Body::Raw(format!("{nothing:100}").into_bytes());
        assert_eq!(setup.ask(&request).code, 0, "{code}");
        request.body = Body::Raw(format!("{nothing:101}").into_bytes());
        setup.is_refused(&request, "the body is larger than this request needs");
    }
}

#[test]
fn registrations_that_a_connection_is_remembered_for() {
    let mut setup = Setup::new(Limits {
        accepted_per_connection: 1,
        ..Limits::default()
    });
    for _ in 0..2 {
        for broker in [BROKER, SECOND_BROKER] {
            assert_eq!(setup.ask(&broker.register(1, &["t", "u"])), accepted());
        }
    }
    // The connection no longer remembers this broker's registration, so the writer handles it each
    // time, with the same result.
    assert_eq!(setup.node.commands, 4);
    assert_eq!(
        setup.ask(&SECOND_BROKER.register(1, &["t", "u"])),
        accepted()
    );
    assert_eq!(setup.node.commands, 4);
}

#[test]
fn answers_of_one_turn_and_commands_outstanding_lose_nothing() {
    let mut setup = Setup::new(Limits {
        turn_bytes: 1,
        outstanding_commands: 1,
        ..Limits::default()
    });
    let requests = [
        BROKER.register(1, &["t", "u"]),
        route("t"),
        BROKER.unregister(),
        route("t"),
        put_kv("n", "k", "v"),
        get_kv("n", "k"),
    ];
    let frames: Vec<u8> = (0..)
        .zip(requests)
        .flat_map(|(opaque, mut request)| {
            request.opaque = opaque;
            request.json_frame()
        })
        .collect();
    let answers = read_answers(&setup.node.send(setup.conn, &frames, NOW_MS)).unwrap();
    let got: Vec<_> = answers
        .iter()
        .map(|(opaque, answer)| (*opaque, answer.code))
        .collect();
    assert_eq!(got, [(0, 0), (1, 0), (2, 0), (3, 17), (4, 0), (5, 0)]);
}

#[test]
fn defaults_are_those_of_the_design() {
    const MIB: usize = 1 << 20;
    let limits = Limits::with_settings(&Settings::default());
    assert_eq!(limits.frame.frame_bytes, 16 * MIB);
    assert_eq!(limits.frame.header_bytes, MIB);
    assert_eq!(limits.frame.ext_fields, 1024);
    assert_eq!(limits.inflated_bytes, 64 * MIB);
    assert_eq!(limits.name_bytes, 1024);
    assert_eq!(limits.topics_in_registration, 200_000);
    assert_eq!(
        (limits.topics, limits.pairs, limits.brokers),
        (2_000_000, 20_000_000, 50_000)
    );
    let kv = (
        limits.kv_value_bytes,
        limits.kv_namespace_bytes,
        limits.kv_total_bytes,
    );
    assert_eq!(kv, (MIB / 2, 8 * MIB, 64 * MIB));
    assert_eq!(
        (limits.large_frames_total_bytes, limits.commands_total_bytes),
        (256 * MIB, 256 * MIB)
    );
    assert_eq!(limits.kept_total_bytes, 512 * MIB);
    assert_eq!((limits.unsent_bytes, limits.turn_bytes), (MIB / 4, MIB / 4));
}
