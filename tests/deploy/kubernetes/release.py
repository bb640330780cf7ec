"""The base of the tests on Kubernetes: a namespace, and a release with data and with writers."""

import base64
import json
import os
import re
import shutil
import tempfile
import time
import unittest
from contextlib import contextmanager, suppress
from pathlib import Path

import redis
from host import MAYFLY, TOP, CommandError, run, wait_until
from redis.backoff import NoBackoff
from redis.retry import Retry
from writers import WRITERS, Writers

REPOSITORY = "mayfly.test/mayfly"
PODS = "--selector=app.kubernetes.io/name=mayfly"
KEYS = {f"key:{number}": f"{number:032}" for number in range(2000)}
PAUSE_SECONDS_MAX = 1
KEPT_LOGS = Path("/var/log/kept")

# All releases share one small machine.
SMALL = "--set spread.onePerMachine=false,resources.requests.cpu=50m,resources.requests.memory=64Mi"
QUICK = "--set preStopSeconds=2"


def manual(heading):
    """The shell blocks that follow a heading of the manual's page on deployment."""
    page = (TOP / "src/manual/deploy.md").read_text()
    [section] = re.findall(f"^#+ {heading}\n(.*?)(?=^#+ |\\Z)", page, re.MULTILINE | re.DOTALL)
    return re.findall("```sh\n(.*?)```", section, re.DOTALL)


class Namespace(unittest.TestCase):
    """Each class has its own namespace, in which the "restricted" Pod Security level applies."""

    namespace = None

    def setUp(self):
        assert os.path.isdir("/run/kubernetes"), "run this with tests/deploy/run kubernetes"
        self.namespace = self.namespace or type(self).__name__.lower()
        self.folder = Path(tempfile.mkdtemp())
        (self.folder / "tuning").symlink_to(TOP / "tuning")
        self.variables = {
            **os.environ,
            "KUBECONFIG": shutil.copy(os.environ["KUBECONFIG"], self.folder),
            "PATH": f"{MAYFLY.parent}:{os.environ['PATH']}",
            "REPOSITORY": REPOSITORY,
        }
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.apply("Namespace", self.namespace, labels)
        self.shell(f"kubectl config set-context --current --namespace {self.namespace}")
        self.shell("kubectl wait --for=create serviceaccount/default --timeout=300s")

    def shell(self, script, **options):
        return run("bash", "-ec", script, cwd=self.folder, env=self.variables, **options)

    def apply(self, kind, name, labels=None, **fields):
        item = {"apiVersion": "v1", "kind": kind, "metadata": {"name": name, "labels": labels}}
        self.shell("kubectl apply -f -", input=json.dumps({**item, **fields}))

    def create_claim(self, mode):
        """Creates the claim `backups`, and returns its folder."""
        folder = self.folder / "backups"
        folder.mkdir()
        folder.chmod(0o777)
        size, modes = {"storage": "1Gi"}, [mode]
        volume = {"capacity": size, "accessModes": modes, "hostPath": {"path": str(folder)}}
        self.apply("PersistentVolume", self.namespace, spec=volume)
        claim = {"resources": {"requests": size}, "accessModes": modes}
        self.apply("PersistentVolumeClaim", "backups", spec=claim)
        return folder

    def get(self, what):
        return json.loads(self.shell(f"kubectl get {what} -o json"))

    def secret(self, name):
        data = self.get(f"secret {name}")["data"]
        return {key: base64.b64decode(value).decode() for key, value in data.items()}


class Release(Namespace):
    def setUp(self):
        super().setUp()
        self.login = {}
        KEPT_LOGS.mkdir(exist_ok=True)

    def run(self, result):
        faults = len(result.failures + result.errors)
        super().run(result)
        if len(result.failures + result.errors) > faults:
            print(self.shell("kubectl get pods -o wide; kubectl events | tail -n 20"))
            self.keep_logs()
            for log in sorted(KEPT_LOGS.glob(f"{self.namespace}_*"), key=os.path.getmtime)[-8:]:
                lines = [line.split(" ", 3)[-1] for line in log.read_text().splitlines()]
                print(f"--- {log.name}", *lines[-60:], sep="\n")

    def keep_logs(self):
        """Kubernetes deletes a log with its pod, so this holds on to the current ones."""
        for log in Path("/var/log/pods").glob(f"{self.namespace}_mayfly-*/*/*.log"):
            with suppress(OSError):
                os.link(log, KEPT_LOGS / f"{log.parts[-3]}.{log.name}")

    def pods(self):
        return {pod["metadata"]["name"]: pod for pod in self.get(f"pods {PODS}")["items"]}

    def signal(self, pod, name):
        container = pod["status"]["containerStatuses"][0]["containerID"]
        container = container.removeprefix("containerd://")
        self.shell(f"ctr --namespace k8s.io tasks kill --signal {name} {container}")

    def incarnations(self):
        return {pod["metadata"]["uid"] for pod in self.pods().values()}

    def install(self, options="", chart="tuning/kubernetes"):
        """Installs as the manual does, adds data, and starts the writers."""
        _, install, export = manual("Kubernetes")[0].splitlines()
        self.shell(f"{install.replace('tuning/kubernetes', chart)} {SMALL} {options}")
        self.use_password(self.shell(f'{export}; printf %s "$REDISCLI_AUTH"'))
        self.find_service()
        self.settle()
        self.cluster_id = self.ask("INFO", "raft")["raft_dbid"]
        self.ask("MSET", *(word for pair in KEYS.items() for word in pair))
        self.writers = Writers(self.connect_writer)
        self.addCleanup(self.writers.stop)
        self.await_writes()

    def find_service(self):
        self.variables["SERVICE"] = self.get("service mayfly")["spec"]["clusterIP"]

    def use_password(self, password):
        self.variables["REDISCLI_AUTH"] = self.login["password"] = password

    def upgrade(self, options):
        self.shell(f"helm upgrade mayfly tuning/kubernetes --reuse-values --wait {options}")

    def check_refused(self, options, reason, command="upgrade mayfly tuning/kubernetes"):
        """Helm must fail with the reason, and leave everything that a pod reads as it was."""

        def state():
            items = self.get("statefulset/mayfly configmap/mayfly secret/mayfly")["items"]
            return [item.get("spec") or item["data"] for item in items]

        before = state()
        reuse = "--reuse-values" if command.startswith("upgrade") else ""
        with self.assertRaisesRegex(CommandError, f"(?s)\n.*{re.escape(reason)}"):
            self.shell(f"helm {command} {reuse} {options}")
        self.assertEqual(state(), before)

    def settle(self):
        """Waits until exactly the wanted pods exist, and all are current and ready."""

        def is_settled():
            time.sleep(0.5)
            self.shell("kubectl rollout status statefulset/mayfly --timeout=300s")
            pods = self.pods().values()
            wanted = self.get("statefulset mayfly")["spec"]["replicas"]
            return len(pods) == wanted and all(map(is_ready, pods))

        wait_until("all pods are ready", is_settled)
        self.keep_logs()

    def connect_writer(self, **options):
        return self.connect(**options)

    def connect(self, pod=None, host=None, **options):
        """A client of this pod or host, or else of the Service."""
        host = pod["status"]["podIP"] if pod else host or self.variables["SERVICE"]
        options = {"socket_timeout": 30, "retry": Retry(NoBackoff(), 0), **self.login, **options}
        return redis.Redis(host, 6379, protocol=2, decode_responses=True, **options)

    def ask(self, *words, pod=None, host=None):
        """The reply to a command that may be repeated, since an election can come at any time."""
        errors = set()

        def attempt():
            try:
                with self.connect(pod, host) as client:
                    return [client.execute_command(*words)]
            except redis.RedisError as error:
                errors.add(repr(error))

        try:
            return wait_until(f"{words[0]} is answered", attempt, 120)[0]
        except AssertionError as failure:
            raise AssertionError(f"{failure}: {errors}") from None

    def await_writes(self):
        now = time.monotonic()
        wait_until("all clients write", lambda: self.writers.have_written_since(now), 120)

    def await_voters(self, count):
        def members():
            info = self.ask("INFO", "raft")
            return info["raft_num_nodes"], info["raft_num_voting_nodes"]

        wait_until(f"there are {count} members", lambda: members() == (count, count))

    @contextmanager
    def step(self, name, replaces=None, may_pause=False):
        """Checks that a change replaces this many pods, crashes none, and does not pause writes."""
        began, before = time.monotonic(), self.incarnations()
        yield
        self.settle()
        self.await_writes()
        pause, at = self.writers.longest_pause(since=began)
        print(f"{name}: {time.monotonic() - began:.0f} s, longest pause {pause:.2f} s")
        self.assertEqual(self.ask("INFO", "raft")["raft_dbid"], self.cluster_id, name)
        if replaces is not None:
            self.assertEqual(len(before - self.incarnations()), replaces, name)
        if not may_pause:
            clock = time.strftime("%T", time.gmtime(time.time() - time.monotonic() + at))
            errors = [text for when, text in self.writers.errors if at <= when <= at + pause][:9]
            # The test goes on, to see whether anything is lost as well.
            with self.subTest(name):
                self.assertLessEqual(pause, PAUSE_SECONDS_MAX, f"at {clock}, with {errors}")
            for pod in self.pods().values():
                self.assertEqual(pod["status"]["containerStatuses"][0]["restartCount"], 0, name)

    def check_nothing_is_lost(self):
        self.writers.stop()
        for pod in self.pods().values():
            self.assertEqual(self.ask("DBSIZE", pod=pod), len(KEYS) + WRITERS)
            self.assertTrue(self.ask("MGET", *KEYS, pod=pod) == list(KEYS.values()), "keys differ")
            for key, writes in self.writers.acknowledged.items():
                self.check_list(self.ask("LRANGE", key, 0, -1, pod=pod), writes)
        print(f"all {sum(map(len, self.writers.acknowledged.values()))} writes are on every node")

    def check_list(self, elements, writes):
        held = [int(number) for number in elements]
        self.assertEqual(held, sorted(set(held)), "a write is repeated or out of order")
        lost = {number for number, _ in writes}.difference(held)
        self.assertEqual(lost, set(), "acknowledged writes are lost")


def is_ready(pod):
    conditions = pod["status"].get("conditions", [])
    passes = any(it["type"] == "Ready" and it["status"] == "True" for it in conditions)
    return passes and "deletionTimestamp" not in pod["metadata"]
