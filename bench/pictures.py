#!/usr/bin/env python3
"""Regenerates the throughput chart and the screenshot of the live page in src/manual/images.

The chart is drawn from the first table of bench/README.md. The screenshot needs Chromium, and shows
a local cluster under a fixed request rate.
"""

import argparse
import html
import os
import random
import re
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from signal import SIGINT

ROOT = Path(__file__).resolve().parent.parent
IMAGES = ROOT / "src/manual/images"
# The end of the column's heading, the legend and the color of each bar.
SERIES = [
    ("leader", "Mayfly, three nodes: keeps acknowledged writes", "#0969da"),
    ("redisraft", "RedisRaft, three nodes: keeps acknowledged writes", "#1a7f37"),
    ("WAIT 1", "Redis, two replicas, WAIT 1: a failover can still lose them", "#afb8c1"),
]
CLUSTER_PORT_OFFSET, HTTP_PORT_OFFSET = 10_000, 20_000


def frame(height: int, title: str) -> list[str]:
    return [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="800" viewBox="0 0 800 {height}"'
        ' font-family="Helvetica,Arial,sans-serif" font-size="13" fill="#1f2328">',
        '<rect width="100%" height="100%" rx="8" fill="#fff"/>',
        f'<text x="20" y="26" font-size="15" font-weight="bold">{title}</text>',
    ]


def chart(page: str) -> str:
    table = re.findall(r"(?:^\|.*\n)+", page, re.MULTILINE)[0].splitlines()
    headings, _, *rows = ([cell.strip() for cell in line.split("|")[1:-1]] for line in table)
    columns = [[it.endswith(name) for it in headings].index(True) for name, _, _ in SERIES]
    # A cell has a rate, and its ratio in parentheses.
    ratios = [[row[column].partition("(")[2].rstrip(")") for column in columns] for row in rows]
    largest = max(float(ratio or 0) for row in ratios for ratio in row)
    left, unit, top, step = 170, round(580 / max(largest, 1)), 114, 53
    bottom = top + step * len(rows)
    parts = [
        *frame(bottom + 10,
               "Throughput relative to the faster of a single Redis and a single Valkey"),
        f'<path d="M{left + unit} {top - 4}V{bottom}" stroke="#8c959f" stroke-dasharray="3"/>',
        f'<text x="{left + unit}" y="{top - 8}" text-anchor="middle">'
        "single server: a crash loses all writes</text>",
    ]
    for index, (_, legend, color) in enumerate(SERIES):
        y = 40 + 18 * index
        parts.append(f'<path d="M20 {y}h11v11h-11z" fill="{color}"/>'
                     f'<text x="36" y="{y + 10}">{legend}</text>')
    for number, row in enumerate(rows):
        y = top + step * number
        line = f'<text x="{left - 8}" y="{y + 26}" text-anchor="end">{html.escape(row[0])}</text>'
        for ratio, (_, _, color) in zip(ratios[number], SERIES, strict=True):
            if ratio:
                width = round(float(ratio) * unit)
                line += (f'<rect x="{left}" y="{y}" width="{width}" height="14" fill="{color}"/>'
                         f'<text x="{left + width + 4}" y="{y + 12}">{ratio}</text>')
            y += 15
        parts.append(line)
    return "\n".join([*parts, "</svg>\n"])


def free_ports() -> range:
    """Three consecutive client ports whose cluster and HTTP ports are free too."""
    for first in [5001, *random.sample(range(5100, 9000), 50)]:
        ports = range(first, first + 3)
        try:
            for port in ports:
                for offset in (0, CLUSTER_PORT_OFFSET, HTTP_PORT_OFFSET):
                    socket.create_server(("127.0.0.1", port + offset)).close()
        except OSError:
            continue
        return ports
    raise SystemExit("cannot find free ports for the cluster")


@contextmanager
def running(program: Path, arguments: str) -> Iterator["subprocess.Popen[str]"]:
    command = [str(program), *arguments.split()]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.send_signal(SIGINT)
            process.communicate()


def screenshot(programs: Path, chromium: str, seconds: int) -> None:
    ports = free_ports()
    with ExitStack() as stack:
        cluster = stack.enter_context(running(
            programs / "mayfly", f"local --port {ports[0]} --loglevel warning --memory-limit 512mb"
            " --maxmemory 16mb --maxmemory-policy allkeys-adaptive"))
        if not any(line.endswith("ready\n") for line in cluster.stdout or []):
            raise SystemExit("the cluster did not start")
        hosts = " ".join(f"-h 127.0.0.1:{port}" for port in ports)
        load = stack.enter_context(running(
            programs / "mayfly-loadgen",
            f"{hosts} -q -c 12 --cache zipf -d 1000 -P 4 --rate 40000 --duration {seconds + 120}s"))
        time.sleep(seconds)
        if load.poll() is not None:
            raise SystemExit("the load generator exited early")
        profile = stack.enter_context(tempfile.TemporaryDirectory())
        subprocess.run([
            chromium, "--headless", "--disable-gpu", "--disable-quic", "--no-first-run",
            "--disable-background-networking", "--disable-component-update", "--disable-sync",
            *(["--no-sandbox"] if os.geteuid() == 0 else []), f"--user-data-dir={profile}",
            "--hide-scrollbars", "--window-size=1200,732", "--virtual-time-budget=3000",
            f"--screenshot={IMAGES / 'live-page.png'}",
            f"http://127.0.0.1:{ports[0] + HTTP_PORT_OFFSET}/",
        ], check=True, timeout=120, start_new_session=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--chart-only", action="store_true", help="skip the screenshot")
    parser.add_argument("--programs", type=Path,
                        help="use mayfly and mayfly-loadgen from this folder instead of building")
    parser.add_argument("--chromium", default="chromium", help="run this browser")
    parser.add_argument("--seconds", type=int, default=50, help="record this much history")
    options = parser.parse_args()
    (IMAGES / "throughput.svg").write_text(chart((ROOT / "bench/README.md").read_text("utf-8")))
    if options.chart_only:
        return
    if not options.programs:
        subprocess.run(["cargo", "build", "--release", "--workspace"], cwd=ROOT, check=True)
    programs = options.programs or ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "release"
    screenshot(programs.resolve(), options.chromium, options.seconds)


if __name__ == "__main__":
    main()
