"""Tests of benches/figures. They start no server: `python3 -B -m unittest benches.comparison.tests`."""

import io
import json
import os
import tempfile
import unittest
from collections.abc import Callable
from contextlib import redirect_stderr
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest import mock
from xml.etree import ElementTree

from . import cli, noise, plan, servers
from .cells import Cell, cell, number
from .load import SETUP_DONE, Limits, run_loadgen
from .plan import JAVA, OURS, RIVAL
from .ratios import best_java, ratio
from .results import Run, Store
from .rounds import is_left_out, measure_rounds


def case_named(name: str) -> plan.Case:
    return next(case for case in plan.CASES if case.name == name)


STEADY = plan.MANY_BROKERS
# The parts of a result of loadgen that the figures use.
STORED = Path(__file__).with_name("steady.json").read_text()


def run(p99_ms: float = 1, host: float = 0, others: float = 0, verdict: str = "ok", refused: float = 0) -> Run:
    result: dict[str, Any] = json.loads(STORED)
    result["verdict"], result["examples"] = verdict, ["wrong: a planted response"]
    result["requests"]["route"]["p99_us"] = p99_ms * 1000
    result["faults"]["overloaded"] = refused * sum(kind["sent"] for kind in result["requests"].values())
    return Run("digest --brokers=1000", host, others, 1, result)


def without_result() -> Run:
    return replace(run(), result=None, problem="the setup took more than 120 s")


class WithStore(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.messages = self.enterContext(redirect_stderr(io.StringIO()))
        self.store = Store(self.folder, cli.parse(["out"]).max_noise / 100)
        titles = {OURS: "namesrv", JAVA: "Java 5.3.3"}
        self.store.save_setup({"machine": "2 CPUs", "commit": "abc", "is_trial": False, "servers": titles})

    def measure(self, planted: dict[str, list[Run]], rounds: int = 3, repeats: int = 2) -> list[str]:
        """Each server has the planted runs, one after the other. Returns the order of the servers."""
        order = []

        def next_run(server: str, _log: Path) -> Run:
            order.append(server)
            return planted[server].pop(0)

        measure_rounds(self.store, STEADY.name, list(planted), rounds, repeats, next_run)
        return order

    def add(self, server: str, *runs: Run) -> None:
        for added in runs:
            self.store.add(STEADY.name, server, added)

    def p99(self, server: str) -> Cell:
        return cell(self.store, STEADY, server, plan.P99)

    def render(self, exit_code: int = 0) -> tuple[str, str]:
        self.assertEqual(cli.main([str(self.folder), "--render"]), exit_code)
        return (self.folder / "figures.md").read_text(), (self.folder / "figures.svg").read_text()


class Rounds(WithStore):
    def test_servers_alternate(self) -> None:
        order = self.measure({OURS: [run()] * 3, JAVA: [run()] * 3})
        self.assertEqual(order, [OURS, JAVA, JAVA, OURS, OURS, JAVA])

    def test_a_noisy_run_of_any_server_is_repeated_and_not_counted(self) -> None:
        noisy = {OURS: run(99, host=0.021), JAVA: run(99, others=0.021), RIVAL: run(99, host=0.011, others=0.011)}
        order = self.measure({server: [run(3), of, run(1), run(2, host=0.02)] for server, of in noisy.items()})
        for server in noisy:
            self.assertEqual(order.count(server), 4)
            self.assertEqual(self.p99(server), Cell("2.0", 2, "1.0 to 3.0"))

    def test_without_a_quiet_run_there_is_no_figure(self) -> None:
        order = self.measure({OURS: [run(77, host=0.3)] * 9, JAVA: [run(5)] * 3})
        self.assertEqual(order.count(OURS), 3)
        page, chart = self.render(exit_code=3)
        self.assertIn("| p99 of route reads, ms | no quiet run |  | 5.0 |", page)
        self.assertIn("In the best of 3, the host and other programs took 30.0 %", page)
        self.assertIn("no quiet run", chart)
        self.assertNotIn('<rect class="ours"', chart)
        self.assertNotIn("77", page)
        self.assertIn("steady-5000, namesrv: no quiet run", self.messages.getvalue())

    def test_an_interrupted_run_continues(self) -> None:
        with self.assertRaises(IndexError):
            self.measure({OURS: [run()] * 3, JAVA: [run()]})
        self.assertEqual(self.measure({OURS: [run()] * 3, JAVA: [run()] * 3}), [OURS, JAVA, JAVA, OURS])
        self.assertEqual(self.measure({OURS: [], JAVA: []}), [])

    def test_a_hopeless_server_is_measured_once_and_left_out_of_heavier_loads(self) -> None:
        hopeless = run(verdict="saturated", refused=0.5)
        order = self.measure({OURS: [run()] * 3, JAVA: [hopeless], RIVAL: [without_result()]})
        self.assertEqual([order.count(server) for server in STEADY.servers], [3, 1, 1])
        self.assertEqual([self.p99(JAVA).text, self.p99(RIVAL).text], ["saturated", "no result"])
        for heavier in map(case_named, ("cold-start-5000", "zone-loss-5000")):
            self.assertEqual([is_left_out(self.store, heavier, of) for of in STEADY.servers], [False, True, True])

    def test_a_server_that_is_left_out_stays_out_of_all_heavier_loads(self) -> None:
        self.store.add("steady-1000", JAVA, without_result())
        for heavier in map(case_named, ("zone-loss-1000", "steady-5000", "zone-loss-5000")):
            self.assertTrue(is_left_out(self.store, heavier, JAVA))

    def test_no_warm_up_separates_a_pair(self) -> None:
        calls = mock.Mock()
        calls.run.return_value = run()
        measure_rounds(self.store, STEADY.name, [OURS, JAVA], 1, 0, calls.run, calls.prepare)
        self.assertEqual([call[0] for call in calls.mock_calls], ["prepare", "prepare", "run", "run"])

    def test_noise_does_not_make_a_server_saturated(self) -> None:
        self.measure({JAVA: [run(verdict="saturated", refused=0.5, host=0.4), run(2)]}, rounds=1)
        self.assertEqual(self.p99(JAVA).text, "2.0")
        self.assertFalse(is_left_out(self.store, case_named("zone-loss-5000"), JAVA))


class Ratios(WithStore):
    def p99_ratio(self) -> str:
        return str(ratio(self.store, STEADY, JAVA, plan.P99))

    def test_the_interval_is_students_on_the_logarithms(self) -> None:
        self.measure({OURS: [run(1)] * 3, JAVA: [run(2), run(4), run(8)]})
        for rendered in self.render():
            self.assertIn("4.0× (0.71 to 22; 3 pairs)", rendered)

    def test_drift_cancels_out_and_a_noisy_run_repeats_its_whole_pair(self) -> None:
        self.measure({OURS: [run(1), run(2), run(4), run(8)], JAVA: [run(3), run(99, host=0.5), run(12), run(24)]})
        self.assertEqual(self.p99_ratio(), "3.0× (3.0 to 3.0; 3 pairs)")

    def test_no_pair_spans_an_interruption(self) -> None:
        with self.assertRaises(IndexError):
            self.measure({JAVA: [run(99)], OURS: []})
        self.measure({OURS: [run(1)] * 3, JAVA: [run(3)] * 3})
        self.assertEqual(self.p99_ratio(), "3.0× (3.0 to 3.0; 3 pairs)")

    def test_a_ratio_needs_servers_that_keep_up(self) -> None:
        saturated = run(99, verdict="saturated", refused=0.01)
        self.measure({OURS: [run(1)] * 4, JAVA: [run(3)] * 3 + [saturated]}, rounds=4)
        self.assertEqual(self.p99_ratio(), "3.0× (3.0 to 3.0; 3 pairs)")
        self.measure({OURS: [run(1)] * 3, JAVA: [saturated] * 3}, rounds=7)
        self.assertEqual(self.p99_ratio(), "None")

    def test_java_gets_its_best_heap(self) -> None:
        runs = {OURS: run(1), "java-512m": run(1, verdict="saturated"), "java-1g": run(2), JAVA: run(3)}
        self.measure({server: [of] * 3 for server, of in runs.items()})
        self.assertEqual(best_java(self.store, STEADY, plan.P99), "java-1g")

    def test_the_jit_compiler_does_not_count(self) -> None:
        self.add(JAVA, replace(run(), jit_s=0.01))
        self.assertEqual([cell(self.store, STEADY, JAVA, of).text for of in (plan.CPU, plan.JIT)], ["2.4", "1.0"])


class Rendering(WithStore):
    def test_headline_figures_have_five_rounds(self) -> None:
        self.assertEqual({case.rounds for case in plan.HEADLINES}, {5})

    def test_numbers_are_rounded(self) -> None:
        values = (0.3449, 0.996, 9.96, 18.4, 99.7, 3276.8, 412_345)
        self.assertEqual(list(map(number, values)), ["0.34", "1.0", "10", "18", "100", "3,280", "412,000"])

    def test_a_saturated_run_counts_as_the_worst(self) -> None:
        saturated = run(0.1, verdict="saturated", refused=0.01)
        self.add(OURS, saturated, run(1), run(2))
        self.add(JAVA, saturated, run(1), saturated)
        self.assertEqual(self.p99(OURS), Cell("2.0", 2, "1.0 to saturated"))
        self.assertEqual(self.p99(JAVA), Cell("saturated", None, "1.0 to saturated"))

    def test_one_wrong_response_marks_the_figure_but_does_not_hide_it(self) -> None:
        self.add(OURS, run(4))
        self.add(JAVA, run(1), run(2, verdict="wrong-answers"), run(3))
        page, chart = self.render()
        self.assertIn(r"|  | p99 of route reads, ms | 4.0 |  | 2.0 \* | 1.0 to 3.0 |", page)
        self.assertIn("wrong: a planted response", page)
        self.assertIn("2.0 ms, wrong responses", chart)

    def test_a_rate_that_loadgen_limits_is_a_lower_bound(self) -> None:
        for server, busy in ((OURS, 0.99), (JAVA, 0.5)):
            limited = run()
            limited.get("machine")["tool_busy_share"] = busy
            limited.get("requests.route")["answered_per_s"] = 5000
            self.add(server, limited)
        rates = [cell(self.store, STEADY, server, plan.READ_RATE).text for server in (OURS, JAVA)]
        self.assertEqual(rates, ["≥ 5,000", "5,000"])

    def test_a_wait_until_the_end_of_the_run_is_a_lower_bound(self) -> None:
        for server, complete_s in ((OURS, 2), (JAVA, 9)):
            restart = run()
            assert restart.result
            restart.result.update({"options": {"duration": "10s"}, "disturbance": {"from_s": 1}})
            restart.get("milestones")["topic_complete"] = {"max_us": complete_s * 1e6}
            self.add(server, restart)
        waits = [cell(self.store, STEADY, server, plan.ROUTES_COMPLETE).text for server in (OURS, JAVA)]
        self.assertEqual(waits, ["2.0", "≥ 9.0"])

    def test_bars_are_proportional_and_a_server_that_was_not_given_has_no_column(self) -> None:
        self.add(OURS, run(1))
        self.add(JAVA, run(4))
        page, chart = self.render()
        bars = [float(bar.attrib["width"]) for bar in ElementTree.fromstring(chart) if bar.get("height") == "18"]
        # The second panel has the p99.
        self.assertAlmostEqual(bars[3] / bars[2], 4, places=2)
        self.assertNotIn(RIVAL, page + chart)

    def test_in_an_overload_the_verdict_decides_and_not_the_refusals(self) -> None:
        for verdict, failure in (("ok", None), ("saturated", "saturated")):
            overloaded = run(verdict=verdict, refused=0.5)
            assert overloaded.result
            overloaded.result["overload"] = {"wanted_multiple": 3}
            self.assertEqual(overloaded.failure, failure)

    def test_runs_of_another_build_are_not_mixed(self) -> None:
        for name in ("namesrv", "loadgen", "rocketmq-namesrv-5.3.3.jar"):
            (self.folder / name).touch(0o755)
        self.add(OURS, run())
        folder = str(self.folder)
        with mock.patch.object(cli, "_prepare_machine"):
            self.assertEqual(cli.main([folder, "--programs", folder, "--java", folder]), 1)
        self.assertIn("used another build of namesrv", self.messages.getvalue())


class Noise(WithStore):
    def sample(self, stolen_s: int, processes: dict[int, tuple[int, int, int, int]]) -> noise.Sample:
        """Each process has a parent, flags, and the seconds that it and its ended children have used."""
        proc = Path(tempfile.mkdtemp(dir=self.folder))
        lines = (f"{cpu} 1 2 3 4 5 6 7 {stolen_s * noise.TICKS_PER_S} 0 0\n" for cpu in ("cpu", "cpu0", "cpu1", "cpu2"))
        (proc / "stat").write_text("".join(lines))
        for pid, (parent, flags, own_s, children_s) in processes.items():
            (proc / str(pid)).mkdir()
            times = f"{own_s * noise.TICKS_PER_S} 0 0 {children_s * noise.TICKS_PER_S}"
            (proc / str(pid) / "stat").write_text(f"{pid} (a) b) S {parent} 0 0 0 0 {flags} 0 0 0 0 {times} 20 0")
        return noise.take_sample(proc)

    def test_other_programs_count_even_if_they_end_but_not_the_server_or_the_kernel(self) -> None:
        own = os.getpid()
        shell, compiler, loadgen, server, softirq = range(own + 1, own + 6)
        before = self.sample(1, {own: (shell, 0, 0, 0), shell: (0, 0, 0, 0), compiler: (shell, 0, 50, 0)})
        busy = {loadgen: (own, 0, 9, 0), server: (loadgen, 0, 9, 0), softirq: (0, noise.KERNEL_THREAD, 9, 0)}
        after = self.sample(2, {own: (shell, 0, 1, 5), shell: (0, 0, 1, 53), **busy})
        self.assertEqual(replace(after, at_s=10).shares_since(replace(before, at_s=0)), (0.1, 0.2))


class Programs(WithStore):
    """Shell scripts stand in for loadgen and cargo."""

    def script(self, name: str, body: str) -> Path:
        path = self.folder / name
        path.write_text(f"#!/bin/sh\n{body}\n")
        path.chmod(0o755)
        return path

    def load(self, body: str, limits: Limits, kill_server: Callable[[], None] = lambda: None) -> Run:
        case, log = replace(STEADY, warmup_s=0, duration_s=0), self.folder / "log.txt"
        return run_loadgen(self.script("loadgen", body), "server", case, "", log, limits, kill_server)

    def test_the_share_that_loadgen_reports_counts_too(self) -> None:
        result = '{"machine": {"other_programs_share": 1000000}}'
        self.assertEqual(self.load(f"echo {SETUP_DONE}; echo '{result}' >${{3#*=}}", Limits()).others_share, 1000000)

    def test_comparisons_with_other_servers_use_full_lists(self) -> None:
        ours = servers.Servers(self.folder, {OURS: self.script("namesrv", "")}, [], self.folder)
        for case in (case for case in plan.CASES if len(case.servers) > 1):
            with mock.patch.object(servers, "run_loadgen") as loadgen:
                ours.measure(case, OURS, self.folder)
            self.assertIn("-Dnamesrv.brokerLists=full", loadgen.call_args.args[1])

    def test_each_phase_has_a_time_limit(self) -> None:
        stalled = "while echo setup: 5 of 9 connections are ready; do sleep 0.01; done"
        for body, limits, problem in (
            ("exec sleep 600", Limits(setup_s=0.05), "the setup took more than 0.05 s"),
            (stalled, Limits(stalled_setup_s=0.05), "the setup made no progress for 0.05 s: 5 of 9 connections"),
            (f"echo {SETUP_DONE}; exec sleep 600", Limits(drain_s=0, exit_s=0), "loadgen did not end in time"),
            ("echo the port is taken; exit 1", Limits(), "loadgen ended: the port is taken"),
        ):
            failed = self.load(body, limits)
            self.assertEqual(failed.failure, "no result")
            self.assertIn(problem, failed.problem)

    def test_first_lists_are_no_stall(self) -> None:
        body = f"echo setup: 9 of 9 connections are ready; sleep 0.2; echo {SETUP_DONE}; echo '{{}}' >${{3#*=}}"
        self.assertEqual(self.load(body, Limits(stalled_setup_s=0.05)).result, {})

    def test_the_result_is_kept_if_the_server_must_be_killed_at_the_end(self) -> None:
        killed = self.folder / "killed"
        body = f"echo {SETUP_DONE}; until [ -e {killed} ]; do sleep 0.01; done; echo '{{}}' >${{3#*=}}"
        self.assertEqual(self.load(body, Limits(drain_s=0), killed.touch).result, {})
