//! The command line, and everything that keeps a server from starting. Scripts depend on the exit
//! codes and texts.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Stdio;

use namesrv::rt::usable_cpus;

use testkit::harness::{Home, Server, TEST_TIMEOUT, binary, cores, wait_until};
use testkit::requests::{no_route, route};

/// Starts a server by a line of shell, and checks that it does not start. Returns its error output.
fn refusal(home: &Home, shell: &str) -> String {
    let mut command = home.command_in(shell);
    let output = command
        .arg("-c")
        .arg(home.path("namesrv.properties"))
        .output()
        .unwrap();
    let stdout = String::from_utf8(output.stdout).unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(255), "{stdout}{stderr}");
    assert!(!stdout.contains("boot success"), "{stdout}");
    stderr
}

const PLAIN: &str = "exec \"$0\" \"$@\"";

#[test]
fn boot_lines_name_the_file_and_the_bound_port() {
    let server = Server::start();
    let notice = if binary().ends_with("debug/namesrv") {
        "This is a debug build. To measure or deploy the server, build it with --release.\n"
    } else {
        ""
    };
    let expected = format!(
        "load config properties file OK, {}\n{notice}\
         The Name Server boot success. serializeType=JSON, address 127.0.0.1:{}\n",
        server.home.path("namesrv.properties").display(),
        server.address.port()
    );
    assert_eq!(server.home.read("stdout"), expected);
    assert_ne!(server.address.port(), 0);
    server.wait_for_log(&["The Name Server boot success.", "address 127.0.0.1:"]);
    assert_eq!(server.connect().ask(&route("t")), no_route("t"));
}

#[test]
fn boot_line_names_the_serialize_type() {
    let server = Server::with(&[("rocketmq.serialize.type", "ROCKETMQ")]);
    let stdout = server.home.read("stdout");
    assert!(
        stdout.contains("boot success. serializeType=ROCKETMQ, address 127.0.0.1:"),
        "{stdout}"
    );
    // All answers then have the binary header, whatever that of the request is.
    assert_eq!(server.connect().ask(&route("t")), no_route("t"));
}

#[test]
fn help_prints_the_usage_and_ends_with_0() {
    let home = Home::new();
    for option in ["-h", "--help", "-ph"] {
        let ended = home.run(&["-c", "/does/not/exist", option]);
        assert_eq!((ended.code, &*ended.stderr), (Some(0), ""), "{option}");
        assert!(
            ended.stdout.contains("--configFile <FILE>"),
            "{}",
            ended.stdout
        );
    }
}

#[test]
fn print_shows_the_values_of_the_file_and_ends_with_0() {
    let home = Home::new();
    home.write_settings(&[("serverWorkerThreads", "9")]);
    let ended = home.run(&["-p", "-c", "namesrv.properties"]);
    assert_eq!((ended.code, &*ended.stderr), (Some(0), ""));
    let values: Vec<&str> = ended
        .stdout
        .lines()
        .map(|line| line.split_once(" INFO main - ").unwrap().1)
        .collect();
    assert_eq!(values.len(), 22 + 18 + 20);
    for expected in ["listenPort=0", "serverWorkerThreads=9", "clusterTest=false"] {
        assert!(values.contains(&expected), "{expected} in {values:?}");
    }
}

#[test]
fn version_names_the_java_release() {
    let ended = Home::new().run(&["--version"]);
    assert_eq!((ended.code, &*ended.stderr), (Some(0), ""));
    assert_eq!(
        ended.stdout,
        format!("namesrv {}, as RocketMQ 5.3.3\n", env!("CARGO_PKG_VERSION"))
    );
}

#[test]
fn check_prints_all_values_and_starts_nothing() {
    let home = Home::new();
    home.write_settings(&[("unheardOf", "1")]);
    let ended = home.run(&["--check", "-c", "namesrv.properties"]);
    assert_eq!((ended.code, &*ended.stderr), (Some(0), ""));
    let (values, rest) = ended.stdout.split_once("\nwarning: ").unwrap();
    assert!(values.contains("orderMessageEnable=false"), "{values}");
    assert!(rest.contains("unheardOf"), "{rest}");
    assert!(
        rest.ends_with("\nA server with these settings can start.\n"),
        "{rest}"
    );
    assert!(!home.path("namesrv.log").exists());
}

#[test]
fn check_warns_of_a_log_that_cannot_be_written() {
    for log in ["namesrv.properties/logs/namesrv.log", "."] {
        let home = Home::new();
        home.write_settings(&[("namesrv.log", log)]);
        let ended = home.run(&["--check", "-c", "namesrv.properties"]);
        assert_eq!(ended.code, Some(0), "{ended:?}");
        let warning = format!("warning: the log would go to standard error, because {log} cannot");
        assert!(ended.stdout.contains(&warning), "{ended:?}");
    }
}

#[test]
#[ignore = "heavy: needs two CPUs"]
fn threads_are_not_pinned_to_shared_cpus_by_default() {
    let cpus = Server::with(&[("namesrv.cores", "2")]).thread_cpus();
    assert_eq!(cpus["namesrv-0"], cpus["namesrv-1"]);
}

#[test]
#[ignore = "heavy: needs two CPUs"]
fn pinning_can_be_turned_off() {
    let [_, cpu, ..] = usable_cpus().unwrap()[..] else {
        panic!("this test needs two CPUs");
    };
    for pins in [true, false] {
        let server = Server::with(&[
            ("namesrv.cores", &cores(2)),
            ("namesrv.writerCore", &cpu.to_string()),
            ("namesrv.pinThreads", &pins.to_string()),
        ]);
        let cpus = server.thread_cpus();
        for thread in ["namesrv-0", "namesrv-writer"] {
            assert_eq!(cpus[thread].parse::<u16>().is_ok(), pins, "{cpus:?}");
        }
    }
}

#[test]
#[ignore = "waits: a start waits for a port that is in use"]
fn check_passes_beside_the_running_server() {
    let server = Server::start();
    let port = server.address.port().to_string();
    server.home.write_settings(&[("listenPort", &port)]);
    let check = server.home.run(&["--check", "-c", "namesrv.properties"]);
    assert_eq!(check.code, Some(0), "{}", check.stdout);
    assert!(check.stdout.contains("warning: cannot listen on"));
    let verdict = "will start only when its port is free.\n";
    assert!(check.stdout.ends_with(verdict) && !check.stdout.contains("can start"));
}

#[test]
fn check_lists_every_problem_of_the_file() {
    let home = Home::new();
    home.write_settings(&[
        ("serverChannelMaxIdleTimeSeconds", "soon"),
        ("orderMessageEnable", "maybe"),
        ("defaultThreadPoolQueueCapacity", "0"),
    ]);
    let start = home.run(&["-c", "namesrv.properties"]);
    let check = home.run(&["--check", "-c", "namesrv.properties"]);
    assert_eq!((start.code, check.code), (Some(255), Some(255)));
    assert_eq!(start.stderr.lines().count(), 3, "{}", start.stderr);
    for key in [
        "serverChannelMaxIdleTimeSeconds",
        "orderMessageEnable",
        "QueueCapacity",
    ] {
        assert!(start.stderr.contains(key), "{key} in {}", start.stderr);
        assert!(check.stdout.contains(key), "{key} in {}", check.stdout);
    }
    assert!(
        check
            .stdout
            .ends_with("\nA server with these settings cannot start.\n")
    );
}

#[test]
fn unknown_option_prints_the_usage_and_ends_with_2() {
    let ended = Home::new().run(&["-x"]);
    assert_eq!(ended.code, Some(2));
    assert!(
        ended.stderr.contains("unexpected argument '-x'"),
        "{}",
        ended.stderr
    );
    assert!(ended.stderr.contains("Usage: "), "{}", ended.stderr);
}

#[test]
fn option_without_its_argument_ends_with_2() {
    let ended = Home::new().run(&["-c"]);
    assert_eq!(ended.code, Some(2));
    assert!(
        ended.stderr.contains("--configFile <FILE>"),
        "{}",
        ended.stderr
    );
}

#[test]
fn argument_that_is_not_utf8_ends_with_2() {
    use std::os::unix::ffi::OsStrExt;
    let home = Home::new();
    let mut command = home.command();
    let output = command
        .arg(std::ffi::OsStr::from_bytes(b"\xff"))
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(2));
}

#[test]
fn file_that_cannot_be_read_ends_with_255() {
    let home = Home::new();
    fs::create_dir(home.path("directory")).unwrap();
    for path in ["missing", "directory", ""] {
        let ended = home.run(&["-c", path]);
        assert_eq!((ended.code, &*ended.stdout), (Some(255), ""), "{path:?}");
        let expected = format!("namesrv: the configuration {path:?} cannot be read: ");
        assert!(ended.stderr.starts_with(&expected), "{}", ended.stderr);
        assert_eq!(ended.stderr.lines().count(), 1, "{}", ended.stderr);
    }
}

#[test]
fn jraft_store_ends_with_255() {
    let home = Home::new();
    fs::create_dir_all(home.path("jRaftController/raft_meta")).unwrap();
    home.write_settings(&[
        ("enableControllerInNamesrv", "true"),
        ("controllerType", "jRaft"),
    ]);
    let stderr = refusal(&home, PLAIN);
    // A controller without its old store would silently end failover.
    for part in [
        "enableControllerInNamesrv",
        "mqcontroller -c",
        "same user",
        "its store",
    ] {
        assert!(stderr.contains(part), "{stderr}");
    }
}

#[test]
#[ignore = "heavy: needs two CPUs"]
fn writer_has_a_cpu_on_which_nothing_is_served() {
    let [_, cpu, ..] = usable_cpus().unwrap()[..] else {
        panic!("this test needs two CPUs");
    };
    let server = Server::with(&[
        ("namesrv.cores", &cores(8)),
        ("namesrv.writerCore", &cpu.to_string()),
    ]);
    let mut cpus = server.thread_cpus();
    assert_eq!(cpus.remove("namesrv-writer"), Some(cpu.to_string()));
    let serving = |name: &String| name["namesrv-".len()..].parse::<u16>().is_ok();
    cpus.retain(|name, _| name.starts_with("namesrv-") && serving(name));
    assert!(!cpus.is_empty());
    assert!(
        cpus.values().all(|other| *other != cpu.to_string()),
        "{cpus:?}"
    );
}

#[test]
#[ignore = "waits: a start waits for a port that is in use"]
fn second_server_on_the_same_port_is_refused() {
    let server = Server::start();
    let home = Home::new();
    let port = server.address.port().to_string();
    home.write_settings(&[("listenPort", &port)]);
    let stderr = refusal(&home, PLAIN);
    let expected = format!("namesrv: cannot listen on 127.0.0.1:{port}: Address already in use");
    assert!(stderr.starts_with(&expected), "{stderr}");
    assert!(
        stderr.ends_with("; stop the program that listens there, or set listenPort\n"),
        "{stderr}"
    );
    // The second server has taken no connections from the first one.
    for _ in 0..20 {
        assert_eq!(server.connect().ask(&route("t")), no_route("t"));
    }
}

/// The first server has reserved the port, but does not listen yet.
#[test]
#[ignore = "waits: a start waits for a port that is in use"]
fn second_server_is_refused_while_the_first_one_starts() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let free = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = free.local_addr().unwrap().port().to_string();
    drop(free);
    let (first, second) = (Home::new(), Home::new());
    let from = silent.local_addr().unwrap().to_string();
    let file = first.write_settings(&[("listenPort", &port), ("namesrv.warmFrom", &from)]);
    let mut starting = first.command().arg("-c").arg(file).spawn().unwrap();
    let _asked = silent.accept().unwrap();
    testkit::process::send_signal(starting.id(), "STOP");
    second.write_settings(&[("listenPort", &port)]);
    let stderr = refusal(&second, PLAIN);
    starting.kill().unwrap();
    starting.wait().unwrap();
    let expected = format!("namesrv: cannot listen on 127.0.0.1:{port}: another NameServer");
    assert!(stderr.starts_with(&expected), "{stderr}");
}

#[test]
fn too_few_descriptors_are_refused() {
    let home = Home::new();
    home.write_settings(&[("namesrv.cores", &cores(2))]);
    let stderr = refusal(&home, "ulimit -n 531; exec \"$0\" \"$@\"");
    assert_eq!(
        stderr,
        "namesrv: only 531 file descriptors are allowed (hard limit 531), and each connection \
         needs one; set ulimit -n or LimitNOFILE to the expected number of connections, at \
         least 532\n"
    );
}

#[test]
fn soft_descriptor_limit_is_raised_to_the_hard_one() {
    let home = Home::new();
    home.write_settings(&[]);
    let server = Server::in_shell(home, "ulimit -Sn 100; exec \"$0\" \"$@\"");
    let limits = fs::read_to_string(format!("/proc/{}/limits", server.pid())).unwrap();
    let line = limits
        .lines()
        .find(|line| line.starts_with("Max open files"))
        .unwrap();
    let values: Vec<&str> = line.split_whitespace().collect();
    assert_eq!(values[3], values[4], "{line}");
}

#[test]
fn server_without_locked_memory_runs_on_epoll_and_says_so() {
    let home = Home::new();
    home.write_settings(&[("namesrv.io", "auto")]);
    let server = Server::in_shell(home, "ulimit -l 64; exec \"$0\" \"$@\"");
    assert_eq!(server.connect().ask(&route("t")), no_route("t"));
    server.wait_for_log(&["cores run on epoll", "too little locked memory"]);
}

#[test]
fn server_on_a_kernel_that_may_lose_events_runs_on_epoll_and_says_so() {
    let home = Home::new();
    home.write_settings(&[("namesrv.io", "auto")]);
    let server = Server::in_shell(home, "exec setarch --uname-2.6 \"$0\" \"$@\"");
    assert_eq!(server.connect().ask(&route("t")), no_route("t"));
    server.wait_for_log(&["cores run on epoll", "may lose events"]);
}

#[test]
fn all_problems_of_the_host_are_listed_at_once() {
    let home = Home::new();
    home.write_settings(&[("bindAddress", "203.0.113.1"), ("namesrv.cores", "5000")]);
    let stderr = refusal(&home, "ulimit -n 100; exec \"$0\" \"$@\"");
    for part in [
        "5000 cores",
        "100 file descriptors",
        "cannot listen on 203.0.113.1",
        "this machine does not have the address",
    ] {
        assert!(stderr.contains(part), "{part} in {stderr}");
    }
}

#[test]
fn broken_kv_file_is_refused_and_left_alone() {
    let home = Home::new();
    home.write_settings(&[]);
    fs::create_dir(home.path("kv")).unwrap();
    let path = home.path("kv/kvConfig.json");
    let broken: [&[u8]; 4] = [
        b"{\"configTable\":{\"a\":{\"b\":",
        b"[1]",
        b"\xff\xfe\x00",
        b"{\"configTable\":7}",
    ];
    for text in broken {
        fs::write(&path, text).unwrap();
        let stderr = refusal(&home, PLAIN);
        let expected = format!(
            "namesrv: kvConfigPath {:?} cannot be used: ",
            path.to_str().unwrap()
        );
        assert!(stderr.starts_with(&expected), "{stderr}");
        assert!(
            stderr.ends_with("; repair it, or take its .bak\n"),
            "{stderr}"
        );
        assert_eq!(fs::read(&path).unwrap(), text);
    }
}

#[test]
fn kv_file_over_the_limit_is_refused() {
    let home = Home::new();
    home.write_settings(&[]);
    fs::create_dir(home.path("kv")).unwrap();
    let value = "v".repeat(512 * 1024);
    let entries: Vec<String> = (0..17).map(|i| format!("\"k{i}\":\"{value}\"")).collect();
    let text = format!("{{\"configTable\":{{\"n\":{{{}}}}}}}", entries.join(","));
    fs::write(home.path("kv/kvConfig.json"), text).unwrap();
    let stderr = refusal(&home, PLAIN);
    assert!(stderr.contains("cannot be used: "), "{stderr}");
}

#[test]
fn empty_kv_file_is_no_table_and_a_folder_in_its_place_is_refused() {
    let home = Home::new();
    home.write_settings(&[]);
    fs::create_dir(home.path("kv")).unwrap();
    fs::write(home.path("kv/kvConfig.json"), "").unwrap();
    let home = Server::in_home(home).kill();
    fs::remove_file(home.path("kv/kvConfig.json")).unwrap();
    fs::create_dir(home.path("kv/kvConfig.json")).unwrap();
    let stderr = refusal(&home, PLAIN);
    assert!(stderr.contains("kvConfigPath"), "{stderr}");
    assert!(stderr.contains("Is a directory"), "{stderr}");
}

#[test]
fn without_a_file_everything_is_below_the_home_of_the_user() {
    let home = Home::new();
    let ended = home.run(&["--check", "-DlistenPort=0"]);
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    let at_home = |name: &str| {
        Path::join(home.path("").as_path(), name)
            .display()
            .to_string()
    };
    for (key, file) in [
        ("kvConfigPath", "namesrv/kvConfig.json"),
        ("configStorePath", "namesrv/namesrv.properties"),
        ("namesrv.log", "logs/rocketmqlogs/namesrv.log"),
    ] {
        let line = format!("{key}={}", at_home(file));
        assert!(
            ended.stdout.lines().any(|l| l == line),
            "{line} in {}",
            ended.stdout
        );
    }
}

#[test]
fn home_is_that_of_the_list_of_users() {
    let user = nix::unistd::User::from_uid(nix::unistd::Uid::current());
    // A user that the system does not list has the home that `HOME` names.
    let home = user
        .unwrap()
        .map_or_else(|| "/elsewhere".into(), |user| user.dir);
    let output = std::process::Command::new(binary())
        .args(["--check", "-DlistenPort=0"])
        .env("HOME", "/elsewhere")
        .output()
        .unwrap();
    let stdout = String::from_utf8(output.stdout).unwrap();
    let line = format!("kvConfigPath={}/namesrv/kvConfig.json", home.display());
    assert!(stdout.contains(&line), "{stdout}");
}

#[test]
fn reader_that_leaves_early_does_not_end_the_server() {
    let home = Home::new();
    home.write_settings(&[]);
    let mut command = home.command();
    command.args(["-c", "namesrv.properties"]);
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    drop(child.stdout.take());
    wait_until("the server runs", TEST_TIMEOUT, || {
        home.read("namesrv.log").contains("boot success")
    });
    assert!(child.try_wait().unwrap().is_none());
    child.kill().unwrap();
    child.wait().unwrap();
}

#[test]
fn misspelt_key_of_the_server_is_named_with_the_right_one() {
    let ended = Home::new().run(&["-Dnamesrv.adminAlow=10.0.0.0/8", "-DlistenPort=0"]);
    assert_eq!(ended.code, Some(255));
    let expected = "unknown key namesrv.adminAlow; did you mean namesrv.adminAllow?";
    assert!(ended.stderr.contains(expected), "{}", ended.stderr);
}
