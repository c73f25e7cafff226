//! Follows the remedy for a read-only topic.
//!
//! Goal: the remedy changes nothing but the permission. Method: each topic has 16 queues on one broker and 4 on the
//! other, with a message in each queue. The test makes it read-only, and runs the commands that `why` prints.

use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::interop::broker::REGISTER_LIMIT;
use crate::interop::masters::{Masters, SOURCE, TARGET};
use crate::interop::peers::Peers;
use crate::interop::probe::STANDARD;
use crate::interop::recipe::LIMIT;
use testkit::harness::Home;
use testkit::process::{say, wait_for};

const ORDER_TABLE: &str = "ORDER_TOPIC_CONFIG";
const QUEUES: [usize; 2] = [16, 4];
const MESSAGES: usize = QUEUES[0] + QUEUES[1];

struct Topic<'a> {
    name: &'a str,
    /// Those of `updateTopic`.
    options: &'a str,
    order_conf: Option<&'a str>,
}

pub(crate) fn run(peers: &Peers, directory: &Path) {
    let mut masters = Masters::start(peers, directory, &["timerWheelEnable=false"]);
    // `updateTopic -o true` overwrites these counts.
    let conf = format!("{TARGET}:2;{SOURCE}:12");
    for (name, options, order_conf) in [
        ("archive", "-u true -s true -a +message.type=NORMAL", None),
        ("ledger", "-o true -a +message.type=FIFO", Some(&*conf)),
        ("journal", "-o true", None),
    ] {
        let topic = Topic {
            name,
            options,
            order_conf,
        };
        topic.configure(&mut masters, 6);
        topic.send(&mut masters);
        let before = topic.configs(&mut masters);
        topic.configure(&mut masters, 4);
        topic.follow_remedy(&mut masters);
        assert_eq!(topic.read(&mut masters), MESSAGES, "{name}");
        assert_eq!(topic.configs(&mut masters), before, "{name}");
        topic.send(&mut masters);
        assert_eq!(topic.read(&mut masters), 2 * MESSAGES, "{name}");
    }
}

/// Does not check the output, because `updateTopic -o true` prints an exception if there is no `orderTopicConf`.
fn mqadmin(masters: &mut Masters, arguments: &str) {
    say(&format!("      mqadmin {arguments}"));
    (masters.terminal.shell).ask(&format!("admin {arguments}"), LIMIT);
}

impl Topic<'_> {
    fn configure(&self, masters: &mut Masters, perm: i32) {
        let Self { name, options, .. } = self;
        let addresses = [masters.source.address, masters.target.address];
        for (address, queues) in addresses.into_iter().zip(QUEUES) {
            let shape = format!("-r {queues} -w {queues} -p {perm}");
            mqadmin(
                masters,
                &format!("updateTopic -b {address} -t {name} {shape} {options}"),
            );
        }
        let mut probe = masters.server.probe();
        match self.order_conf {
            Some(conf) => probe.put_kv(ORDER_TABLE, name, conf),
            None => probe.delete_kv(ORDER_TABLE, name),
        };
        self.wait_for_perm(masters, perm);
    }

    fn wait_for_perm(&self, masters: &Masters, perm: i32) {
        wait_for(
            &format!("both brokers register perm {perm}"),
            REGISTER_LIMIT,
            || {
                let route = masters.server.probe().route(self.name, STANDARD).body;
                (route.matches(&format!("\"perm\":{perm}")).count() == 2).then_some(())
            },
        );
    }

    fn follow_remedy(&self, masters: &mut Masters) {
        let server = masters.server.address().to_string();
        let why = Home::new().run(&["why", self.name, "-n", &server]).stdout;
        let commands = why.lines().filter(|it| it.trim().starts_with("mqadmin "));
        let commands = Vec::from_iter(commands).join("\n");
        assert!(!commands.is_empty(), "why prints no command: {why}");
        // A shell removes the quotes.
        let script = format!("mqadmin() {{ echo \"$@\"; }}\n{commands}");
        let words = Command::new("sh").args(["-ec", &script]).output().unwrap();
        assert!(words.status.success(), "{words:?}");
        for arguments in String::from_utf8(words.stdout).unwrap().lines() {
            mqadmin(masters, arguments);
        }
        self.wait_for_perm(masters, 6);
    }

    /// Checks the order flags and the `orderTopicConf`, and returns the topic's configuration at each broker.
    fn configs(&self, masters: &mut Masters) -> [Value; 2] {
        let configs = [masters.source.address, masters.target.address].map(|address| {
            (masters.terminal).run(&format!("mqadmin exportMetadata -b {address} -t -f saved"));
            masters.exported_topic("saved", self.name)
        });
        for config in &configs {
            assert_eq!(
                config["order"],
                self.options.contains("-o true"),
                "{config}"
            );
        }
        let table = masters.server.probe().kv_list(ORDER_TABLE).body;
        let table: Value = serde_json::from_str(&table).unwrap_or_default();
        assert_eq!(table["table"][self.name].as_str(), self.order_conf);
        configs
    }

    fn send(&self, masters: &mut Masters) {
        let (server, name) = (masters.server.address(), self.name);
        let send = format!("send {server} {name} producer {MESSAGES} m");
        masters.terminal.shell.ask(&send, LIMIT);
    }

    /// The number of messages that a consumer finds.
    fn read(&self, masters: &mut Masters) -> usize {
        let read = format!("read {} {}", masters.server.address(), self.name);
        masters.terminal.shell.ask(&read, LIMIT).len()
    }
}
