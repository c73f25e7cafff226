"""Tests which runs count for the published figures, and how. Starts no server."""

import json
import os
import tempfile
import unittest
from pathlib import Path
from typing import Any

from published.loads import CPU, LIGHT, MANY_CLIENTS, P99
from published.report import Report, draw_chart
from published.runs import OURS, Results, Run, number
from published.servers import PF_KTHREAD, TICKS_PER_S, Sample

JAVA = "java-4g"


class Figures(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def write(self, name: str, text: str) -> None:
        (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / name).write_text(text)

    def add(
        self, server: str, cpu_s: float, verdict: str = "ok", late: int = 0, p99_us: int = 2000, **noise: float
    ) -> Any:
        """Stores the server's next run, and returns all results. A run has 100 seconds and 100 requests."""
        round_number = len(list(self.folder.glob(f"{server}-*"))) + 1
        route = {"sent": 100, "p99_us": p99_us, "without_stalls": {"p99_us": 2000}}
        counts = {"faults": {"late": late}, "requests": {"route": route}}
        run = Run({"verdict": verdict, "server": {"cpu_s": cpu_s}, **counts}, 100, 0, 0, 0)
        self.write(f"{server}-{round_number}.run", json.dumps(vars(run) | noise))
        return Results(self.folder, 2)

    def test_a_noisy_run_is_not_counted_and_its_pair_is_repeated_in_reverse(self) -> None:
        self.add(OURS, 1)
        results = self.add(JAVA, 99, "saturated", host_share=0.011, others_share=0.011)
        self.assertEqual(results.median(JAVA, CPU), "no quiet run")
        self.assertEqual(results.next_round([OURS, JAVA], 1), [JAVA, OURS])
        self.add(OURS, 2)
        results = self.add(JAVA, 6)
        self.assertEqual([[run.value(CPU) for run in pair] for pair in results.pairs(JAVA)], [[2, 6]])
        self.assertEqual(results.next_round([OURS, JAVA], 1), [])

    def test_a_run_whose_latency_stalls_have_raised_counts_only_for_the_other_figures(self) -> None:
        self.add(JAVA, 6)
        results = self.add(OURS, 1, p99_us=2600)
        self.assertEqual([results.median(OURS, of) for of in (CPU, P99)], [1, "no quiet run"])
        self.assertIn("STALLED", results.describe(results.runs[OURS][1]))
        self.assertEqual([len(results.pairs(JAVA, of)) for of in (CPU, P99)], [1, 0])
        self.assertEqual(results.next_round([OURS, JAVA], 1, CPU), [])
        self.assertEqual(results.next_round([OURS, JAVA], 1, P99), [JAVA, OURS])
        results = self.add(OURS, 3, p99_us=2500)
        self.assertEqual([results.median(OURS, of) for of in (CPU, P99)], [2, 2.5])

    def test_stalls_do_not_excuse_a_saturated_run(self) -> None:
        self.assertEqual(self.add(JAVA, 99, "saturated", p99_us=9000).median(JAVA, P99), "saturated")

    def test_a_hopeless_server_is_measured_once(self) -> None:
        self.assertEqual(self.add(JAVA, 99, late=10).next_round([OURS, JAVA], 5), [OURS])

    def test_a_hopeless_run_gets_one_retry_if_it_was_noisy(self) -> None:
        self.assertEqual([self.add(JAVA, 99, late=10, host_share=1).is_hopeless(JAVA) for _ in range(2)], [False, True])

    def test_a_saturated_run_is_the_worst_and_a_wrong_response_voids_the_figure(self) -> None:
        self.add(JAVA, 2)
        self.assertEqual(self.add(JAVA, 1, "saturated").median(JAVA, CPU), "saturated")
        self.assertEqual(self.add(JAVA, 3).median(JAVA, CPU), 3)
        self.assertEqual(self.add(JAVA, 3, "wrong-answers").median(JAVA, CPU), "wrong responses")

    def test_the_chart_has_the_best_heap_without_its_jit_compiler(self) -> None:
        self.add(OURS, 10)
        self.add("java-1g", 50)
        results = self.add(JAVA, 60, jit_s=20)
        report = Report(MANY_CLIENTS, results, {server: {} for server in results.runs})
        self.assertEqual(report.bars(CPU), {OURS: 10, JAVA: 40})
        self.assertRegex(draw_chart([report], False), r'(?s)width="19.0".*>10 %<.*width="76.0".*>40 %<')

    def test_latency_is_charted_only_up_to_half_of_a_cpu(self) -> None:
        self.add(OURS, 50)
        results = self.add(JAVA, 51)
        report = Report(LIGHT, results, {server: {} for server in results.runs})
        self.assertEqual(report.bars(P99), {OURS: 2, JAVA: "too busy to compare"})

    def test_numbers_are_rounded(self) -> None:
        self.assertEqual(list(map(number, (0.3449, 0.996, 99.7, 3276.8))), ["0.34", "1.0", "100", "3,280"])

    def test_noise_includes_ended_programs_but_not_the_server_or_the_kernel(self) -> None:
        own, shell, jvm, softirq = range(os.getpid(), os.getpid() + 4)
        second = TICKS_PER_S
        self.write("stat", "".join(f"cpu{cpu} 1 2 3 4 5 6 7 {second} 0 0\n" for cpu in ("", 0, 1, 2)))
        for pid, parent, flags in ((own, shell, 0), (shell, 0, 0), (jvm, own, 0), (softirq, 0, PF_KTHREAD)):
            self.write(f"{pid}/stat", f"{pid} (a) b) S {parent} 0 0 0 0 {flags} 0 0 0 0 {second} 0 0 {2 * second} 20")
        for thread, name in enumerate(("java", "C2 CompilerThre")):
            self.write(f"{jvm}/task/{thread}/comm", name)
            self.write(f"{jvm}/task/{thread}/schedstat", "500000000 0 0")
        sample = Sample(self.folder)
        self.assertEqual((sample.stolen_s, sample.others_s, sample.jit_s), (2, 3, 0.5))
