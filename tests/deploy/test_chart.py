"""The rendered chart against the schemas of the API, and values that the chart refuses."""

import re
import unittest

import yaml
from chart import CHART, OLDEST_KUBERNETES, every, helm, one, render, selects
from cloudcoil.models.prometheus_operator.v1 import ServiceMonitor
from host import MAYFLY, CommandError, run
from kubernetes_validate.utils import ValidationError, latest_version, validate

EVERYTHING = {
    "replicas": 5,
    "imagePullSecrets": [{"name": "pull"}],
    "config": {"maxmemory": 4_000_000_000, "latency-tracking": False, "logfile": ""},
    "auth": {"existingSecret": "users"},
    "tls": {"existingSecret": "certificate", "authClients": True},
    "restore": {"volume": {"nfs": {"server": "files", "path": "/"}}, "file": "a: b.rdb"},
    "service": {"type": "LoadBalancer", "port": 6380, "annotations": {"a": "1"}},
    "spread": {"onePerMachine": False, "zones": "DoNotSchedule"},
    "networkPolicy": {"clients": [{"ipBlock": {"cidr": "10.0.0.0/8"}}], "monitors": []},
    "serviceMonitor": {"enabled": True, "labels": {"release": "prometheus"}},
    "podAnnotations": {"b": "2"},
    "podLabels": {"c": "3", "app.kubernetes.io/name": "other"},
    "nodeSelector": {"pool": "memory"},
    "tolerations": [{"key": "dedicated", "operator": "Exists"}],
    "priorityClassName": "high",
}


class Chart(unittest.TestCase):
    def test_helm_finds_no_fault(self):
        self.assertIn("0 chart(s) failed", helm("lint", "--strict", values=EVERYTHING))

    def test_every_object_fits_the_schemas_of_the_oldest_and_the_newest_kubernetes(self):
        manifest = render() + render(**EVERYTHING)
        self.assertEqual(len(manifest), 18)
        for item in manifest:
            if item["kind"] == "ServiceMonitor":
                ServiceMonitor.model_validate(item, extra="forbid")
                continue
            for version in (OLDEST_KUBERNETES, latest_version()):
                validate(item, version, strict=True)

    def test_the_schemas_notice_a_misspelt_field(self):
        manifest = render(securityContext={"readOnlyRoot": True}, **EVERYTHING)
        with self.assertRaises(ValidationError):
            validate(one(manifest, "StatefulSet"), OLDEST_KUBERNETES, strict=True)
        monitor = one(manifest, "ServiceMonitor")
        monitor["spec"]["endpoints"][0]["intervall"] = "1s"
        with self.assertRaisesRegex(ValueError, "intervall"):
            ServiceMonitor.model_validate(monitor, extra="forbid")

    def test_unusual_values_keep_their_meaning(self):
        manifest = render("r" * 53, **EVERYTHING)
        lines = one(manifest, "ConfigMap")["data"]["mayfly.conf"].splitlines()
        for line in ["maxmemory 4000000000", "latency-tracking no", 'logfile ""']:
            self.assertIn(line, lines)
        for service in every(manifest, "Service"):
            self.assertLessEqual(len(service["metadata"]["name"]), 63)
        for rule in one(manifest, "NetworkPolicy")["spec"]["ingress"]:
            self.assertTrue(rule["from"], "a rule without peers admits everybody")
        spec = one(manifest, "StatefulSet")["spec"]
        self.assertTrue(selects(spec["selector"], spec["template"]["metadata"]["labels"]))

    def test_the_network_policy_admits_the_nodes_and_the_check_without_any_client_rule(self):
        manifest = render(networkPolicy={"clients": [], "monitors": []})
        policy = one(manifest, "NetworkPolicy")["spec"]
        ingress = policy["ingress"]

        def open_ports(labels):
            rules = [it for it in ingress if selects(it["from"][0]["podSelector"], labels)]
            return {port["port"] for rule in rules for port in rule["ports"]}

        node = one(manifest, "StatefulSet")["spec"]["template"]["metadata"]["labels"]
        check = one(manifest, "Pod")["metadata"]["labels"]
        self.assertEqual(open_ports(node), {6379, 16379, 9121})
        self.assertEqual(open_ports(check), {6379})
        self.assertEqual(open_ports({"app": "other"}), set())
        self.assertTrue(selects(policy["podSelector"], node))
        self.assertFalse(selects(policy["podSelector"], check))

    def test_all_shards_load_the_folder_that_one_schedule_fills(self):
        claim = {"persistentVolumeClaim": {"claimName": "backups"}}

        def folder(pod):
            mounts = pod["spec"]["containers"][0]["volumeMounts"]
            [mount] = [it for it in mounts if it["mountPath"] == "/backups"]
            self.assertIn({"name": mount["name"], **claim}, pod["spec"]["volumes"])
            return mount["subPath"]

        for shards in (0, 2):
            manifest = render(backup={"volume": claim, "every": "5m"}, shards=shards)
            policy = one(manifest, "NetworkPolicy")["spec"]
            schedule = one(manifest, "Deployment")
            for nodes in every(manifest, "StatefulSet"):
                for item in (nodes, schedule):
                    validate(item, OLDEST_KUBERNETES, strict=True)
                    self.assertEqual(folder(item["spec"]["template"]), "mayfly")
                node, pod = nodes["spec"]["template"], schedule["spec"]["template"]
                self.assertIn("--load=/backups", node["spec"]["containers"][0]["args"])
                self.assertIn("--every=5m", pod["spec"]["containers"][0]["args"])
                labels = pod["metadata"]["labels"]
                self.assertTrue(selects(policy["ingress"][2]["from"][0]["podSelector"], labels))
                self.assertFalse(selects(policy["podSelector"], labels))

    def test_the_final_backup_ends_within_the_grace_period(self):
        backup = {"volume": {"persistentVolumeClaim": {"claimName": "backups"}}}
        for given, seconds in ((None, 51), (80, 80), ("1m", 60), (999, 102)):
            config = {"shutdown-backup-timeout": given} if given else {}
            manifest = render(backup=backup, config=config)
            [node] = one(manifest, "StatefulSet")["spec"]["template"]["spec"]["containers"]
            self.assertIn(f"--shutdown-backup-timeout={seconds}", node["args"])
            self.assertIn(f"shutdown-timeout {103 - seconds}\\n", str(manifest))

    def test_the_cache_example_evicts_and_recovers_by_itself(self) -> None:
        values = yaml.safe_load((CHART / "values-cache.yaml").read_text())
        for shards in (0, 2):
            files = str(every(render(shards=shards, **values), "ConfigMap"))
            self.assertIn("maxmemory-policy allkeys-adaptive", files)
            self.assertIn("compress-values yes", files)
            self.assertIn("on-majority-loss recover", files)

    def test_the_pinned_example_qualifies_for_exclusive_cpus(self) -> None:
        values = yaml.safe_load((CHART / "values-pinned.yaml").read_text())
        for shards in (0, 2):
            manifest = render(shards=shards, **values)
            self.assertIn("layout split", str(every(manifest, "ConfigMap")))
            for group in every(manifest, "StatefulSet"):
                pod = group["spec"]["template"]["spec"]
                for container in pod["containers"] + pod.get("initContainers", []):
                    resources = container["resources"]
                    self.assertEqual(resources["requests"], resources["limits"])
                    self.assertGreaterEqual(int(resources["limits"]["cpu"]), 3)

    def test_the_check_is_left_out_on_request(self):
        self.assertEqual(every(render(upgradeCheck=False), "Pod"), [])

    def test_only_images_before_0_8_are_refused_with_the_ways_to_upgrade(self):
        for tag in ["0.1.0", "v0.7.0"]:
            with self.assertRaisesRegex(CommandError, r"0\.8 .commit 5a253945.*rolling.*back up"):
                render(image={"repository": "m", "tag": tag})
        for tag in ["0.8.0", "0.10.0", "latest"]:
            self.assertTrue(render(image={"repository": "m", "tag": tag}))

    def test_values_that_cannot_work_are_refused_with_their_name(self):
        for values, expected in [
            ({"image": {}}, "image.repository"),
            ({"replicas": 2}, "replicas"),
            ({"backup": {"every": "5m"}}, "need backup.volume"),
            ({"backup": {"volume": {"emptyDir": {}}}}, "must be shared"),
            ({"replicaCount": 3}, "replicaCount"),
            ({"resources": {"limits": {"memory": None}}}, "memory"),
            ({"terminationGracePeriodSeconds": 17}, "at least 13 above preStopSeconds"),
            ({"config": {"port": 1}}, "config.port: the chart sets this itself"),
            ({"config": {"load": "/dump.rdb"}}, "use restore.volume"),
            ({"restore": {"file": "dump.rdb"}}, "needs restore.volume"),
            ({"config": {"bind": "127.0.0.1"}}, "config.bind must include *"),
            ({"tls": {**EVERYTHING["tls"], "withoutCA": True}}, "tls.authClients needs a CA"),
            ({"auth": {"clusterSecret": "short"}}, "clusterSecret"),
            ({"config": {"requirepass": "p"}}, "would be stored in a ConfigMap"),
            ({"config": {"on-majority-loss": "recover"}}, "could both serve"),
            ({"auth": {"password": "a\nb"}}, "password"),
            ({"auth": {"password": "p", "existingSecret": "s"}}, "exclude each other"),
        ]:
            with self.assertRaisesRegex(CommandError, re.escape(expected)):
                render(**values)

    def test_the_chart_names_the_version_of_the_program(self):
        chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
        self.assertEqual(chart["appVersion"], run(MAYFLY, "--version").split()[1])
