"""Runs Prometheus' own test scripts against a server, by remote write and the query API.

The arguments are the server's HTTP address and the folder promql/promqltest/testdata of Prometheus' source.
Each evaluation must pass, or be refused as experimental. Native histograms are compared as the API shows them: by their
count, their sum, and the bounds and counts of their buckets.
"""

import ast
import re
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path

import histogram_notation
from histogram_notation import Histogram
from prometheus_api import Result, Server, difference, result_of

# These need feature flags of Prometheus that change the meaning of ordinary queries.
LEFT_OUT = {"start_timestamps", "type_and_unit"}
UNITS_MS = {"ms": 1, "s": 1000, "m": 60_000, "h": 3_600_000, "d": 86_400_000, "w": 604_800_000, "y": 31_536_000_000}
STRING = r""""(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'"""
SELECTOR = re.compile(rf"([a-zA-Z_:][\w:]*)?(?:\s*\{{(?!\{{)((?:{STRING}|[^}}])*)\}})?")
MATCHER = re.compile(rf"(?:(\w+|{STRING})\s*(=~|!~|!=|=)\s*)?({STRING})")
NUMBER = r"[-+]?(?:inf|nan|[\d.]+(?:e[-+]?\d+)?)"
WORD = re.compile(r"(?:\{\{.*?\}\}|\S)+")
# Our warnings do not end with a line and column.
POSITION = re.compile(r" \\?\([^ ]+:[^ /]+\)$")


def duration_ms(text: str) -> int:
    parts = re.findall(r"([\d.]+)([a-z]*)", text)
    return round(sum(float(count) * UNITS_MS[unit or "s"] for count, unit in parts)) * (-1 if text[0] == "-" else 1)


def matchers(selector: re.Match) -> Iterator[tuple[str, str, str]]:
    if selector[1]:
        yield "__name__", "=", selector[1]
    for name, operator, value in MATCHER.findall(selector[2] or ""):
        yield name.strip("\"'") or "__name__", operator or "=", ast.literal_eval(value)


def expanded(word: str) -> list[float | Histogram | str | None]:
    """The values of `1`, `1+2x3`, `stale`, `_` or `_x3`. A gap stays an underscore."""
    if word.startswith("{{"):
        return histogram_notation.expanded(word)
    if word == "stale":
        return [None]
    if word.startswith("_"):
        return ["_"] * int(word[2:] or 1)
    first, step, count = re.fullmatch(rf"({NUMBER})(?:({NUMBER})?x(\d+))?", word, re.IGNORECASE).groups()
    values = [float(first)]
    for _ in range(int(count or 0)):
        values.append(values[-1] + float(step or 0))
    return values


def series(line: str, start_ms: int, step_ms: int) -> tuple[dict[str, str], list]:
    selector = SELECTOR.match("" if re.fullmatch(NUMBER, line, re.IGNORECASE) else line)
    labels, rest = {name: value for name, _, value in matchers(selector) if value}, line[selector.end() :]
    values = [value for word in WORD.findall(rest.split("#")[0]) for value in expanded(word)]
    return labels, [(start_ms + at * step_ms, value) for at, value in enumerate(values) if value != "_"]


def converted(samples: list, convert: Callable[[Histogram], object]) -> list:
    return [(time_ms, convert(value) if isinstance(value, Histogram) else value) for time_ms, value in samples]


def commands(path: Path) -> list[tuple[int, str, list[str]]]:
    found = []
    for number, line in enumerate(map(str.strip, path.read_text().splitlines()), 1):
        if re.match(r"(load|load_with_nhcb|eval|eval_fail) |clear$", line):
            found.append((number, line, []))
        elif line and not line.startswith("#"):
            found[-1][2].append(line)
    return found


class Evaluation:
    def __init__(self, command: str, lines: list[str]) -> None:
        self.expectations = [line.removeprefix("expect ") for line in lines if line.startswith("expect ")]
        self.expectations += ["fail"] if command.startswith("eval_fail") else []
        self.lines = [line for line in lines if not line.startswith("expect")]
        if instant := re.fullmatch(r"\w+ instant\s+(?:at\s+(\S+)\s+)?(.*)", command):
            self.query, self.start_ms, self.step_ms = instant[2], duration_ms(instant[1] or "0"), 0
            self.endpoint, self.times = "query", {"time": self.start_ms / 1000}
        else:
            *times, self.query = re.fullmatch(r"\w+ range from (\S+) to (\S+) step (\S+)\s+(.*)", command).groups()
            self.start_ms, end_ms, self.step_ms = map(duration_ms, times)
            self.endpoint = "query_range"
            self.times = {"start": self.start_ms / 1000, "end": end_ms / 1000, "step": self.step_ms / 1000}

    def expected(self, kind: str) -> list[str]:
        return [text.removeprefix(kind).strip() for text in self.expectations if text.startswith(kind)]

    def result(self) -> Result:
        grid = self.start_ms, self.step_ms
        for text in self.expected("range vector"):
            grid = duration_ms(text.split()[1]), duration_ms(text.split()[5])
        all_series = (series(line, *grid) for line in self.lines)
        return {
            tuple(sorted(labels.items())): dict(converted(samples, Histogram.shown)) for labels, samples in all_series
        }

    def fault(self, answer: dict) -> str | None:
        if self.expected("fail"):
            return None if answer["code"] in (400, 422) else f"it should fail: {answer}"
        if answer["code"] != 200:
            return answer["error"]
        for text in self.expected("string"):
            return None if answer["data"]["result"][1] == text[1:-1] else str(answer)
        found, expected = result_of(answer["data"]), self.result()
        if self.expected("ordered") and list(found) != list(expected):
            return f"the order is {list(found)}"
        return difference(found, expected, rel_tol=1e-6) or self.fault_of_annotations(answer)

    def fault_of_annotations(self, answer: dict) -> str | None:
        for kind, messages in [("warn", answer.get("warnings", [])), ("info", answer.get("infos", []))]:
            if messages and self.expected(f"no_{kind}"):
                return f"unexpected {messages}"
            for expectation in self.expected(kind):
                form, _, text = POSITION.sub("", expectation).partition(":")
                pattern = text.strip() if form == "regex" else re.escape(text.strip())
                if not any(re.match(pattern, message) for message in messages):
                    return f"no {kind} {expectation} among {messages}"
        return None

    def fault_as_range(self, server: Server) -> str | None:
        """An instant query must give the same values as the middle step of a range query."""
        is_special = any(map(self.expected, ["fail", "string", "range vector"]))
        if self.step_ms or is_special or re.search(r"(start|end|range|step)\(\)", self.query):
            return None
        time = self.start_ms / 1000
        answer = server.ask("query_range", {"query": self.query, "start": time - 60, "end": time + 60, "step": 60})
        if answer["code"] != 200:
            return answer["error"]
        found = {
            labels: {self.start_ms: values[self.start_ms]}
            for labels, values in result_of(answer["data"]).items()
            if self.start_ms in values
        }
        return difference(found, self.result(), rel_tol=1e-6)


def load(server: Server, command: str, lines: list[str]) -> None:
    all_series = [series(line, 0, duration_ms(command.split()[1])) for line in lines]
    if command.startswith("load_with_nhcb"):
        all_series += histogram_notation.of_classic(all_series)
    if written := [(labels, converted(samples, Histogram.message)) for labels, samples in all_series if samples]:
        server.write(written)


def run(server: Server, path: Path) -> Iterator[str]:
    """Yields the outcome of each evaluation."""
    for number, command, lines in [(0, "clear", []), *commands(path)]:
        if command == "clear":
            server.sql("DROP TABLE IF EXISTS prometheus")
        elif command.startswith("load"):
            load(server, command, lines)
        else:
            evaluation = Evaluation(command, lines)
            answer = server.ask(evaluation.endpoint, {"query": evaluation.query, **evaluation.times})
            if "of PromQL is not supported" in answer.get("error", ""):
                yield "refused as experimental"
            elif fault := evaluation.fault(answer) or evaluation.fault_as_range(server):
                print(f"{path.name}:{number}: {evaluation.query}: {fault}")
                yield "failed"
            else:
                yield "passed"


def main() -> None:
    server, total = Server(sys.argv[1]), Counter()
    for path in sorted(Path(sys.argv[2]).glob("*.test")):
        if path.stem not in LEFT_OUT:
            outcomes = Counter(run(server, path))
            print(f"{path.name}: {dict(outcomes)}", flush=True)
            total += outcomes
    print(f"in all: {dict(total)}")
    sys.exit(0 if total["passed"] and not total["failed"] else 1)


main()
