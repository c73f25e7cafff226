# Turns the result files of `scenarios` into a Markdown table.

def scaled($factor; $unit): if . == null then "-" else "\(. * $factor * 100 | round / 100)\($unit)" end;
def ratio($to): (if . == null or ($to // 0) == 0 then null else . / $to end) | scaled(1; "");
def row: "| \(map(tostring) | join(" | ")) |";

# Runs differ in length, so CPU time is compared for each second.
def cpu_share: if .server == null then null else .server.cpu_s / (.seconds | length) end;
def route_p99: .requests.route.p99_us;
def series: [.options.heartbeat, .name, .options.brokers];

# loadgen stops waiting soon after the end of a run, so a later time is only a lower bound.
def wait_text($us):
  (.disturbance.recovery_us // 0) as $recovery
  | (if $recovery / 1e6 + (.disturbance.from_s // 0) > (.seconds | length) then "at least " else "" end)
    + ($us | scaled(1e-6; " s"));

[inputs | .name = (input_filename | sub(".*\\+"; "") | rtrimstr(".json"))] as $runs
| (["heartbeat", "scenario", "server", "verdict", "code 2", "longest wait of a broker for its route",
    "last one visible, from the disturbance", "CPU", ": steady", "peak memory", "p99 of route reads", ": steady",
    "loadgen's delay of registrations, p99", "other programs"] | row),
  "|---|---|---|---|" + "---:|" * 10,
  ($runs
   | sort_by(.options.heartbeat, (.options.scenario as $scenario | $order | index($scenario)), .name)[]
   | series as $series
   | ($runs | map(select(series == $series and .options.scenario == "steady")) | first) as $steady
   | [.options.heartbeat, .options.scenario, .name, .verdict, .faults.overloaded,
      wait_text(.milestones.broker_visible.max_us),
      wait_text(.disturbance.recovery_us),
      (cpu_share | scaled(100; " %")),
      (cpu_share | ratio($steady | cpu_share)),
      (.server.peak_memory_bytes | scaled(1 / 1048576; " MiB")),
      (route_p99 | scaled(1e-3; " ms")),
      (route_p99 | ratio($steady | route_p99)),
      (.requests.register.send_delay_p99_us | scaled(1e-3; " ms")),
      (.machine.other_programs_share | scaled(100; " %"))]
   | row)
