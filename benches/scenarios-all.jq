# Turns the result files of `scenarios-all` into a Markdown table. Each figure is the worst of its runs.

def row: "| \(map(tostring) | join(" | ")) |";
def worst(figure; $factor; $unit):
  map(figure) | max | if . == null then "-" else "\(. * $factor * 10 | round / 10) \($unit)" end;
def last_of_herd: if .options["poll-sync"] then .requests.route.from_due.max_us else null end;

[inputs | .kind = (input_filename | sub(".*/"; "") | split("+")[:3])]
| (["scenario", "length", "namesrv.io", "verdicts", "slow requests", "p99 of route reads",
    "last broker or client served", "unchecked", "other programs"] | row),
  "|---|---|---|---|" + "---:|" * 5,
  (group_by(.kind)[]
   | .[0].kind
     + [(map(.verdict) | join(", ")),
        worst(if .options.closed then null else .answers.slow_share end; 100; "%"),
        worst(.requests.route.p99_us; 1e-3; "ms"),
        worst(last_of_herd // .milestones.broker_visible.max_us // .disturbance.recovery_us; 1e-3; "ms"),
        worst(.answers.unread_share; 100; "%"),
        worst(.machine.other_programs_share; 100; "%")]
   | row)
