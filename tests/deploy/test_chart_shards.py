"""The rendered chart with shards. What depends on a live release is in kubernetes/test_shards."""

import re
import unittest

from chart import OLDEST_KUBERNETES, every, one, render, selects
from host import CommandError
from kubernetes_validate.utils import validate

SETS = ["mayfly", "mayfly-shard2", "mayfly-shard3"]
BACKUPS = {"volume": {"nfs": {"server": "files", "path": "/"}}, "file": "dump-{shard}.rdb"}


def template(manifest, name):
    return one(manifest, "StatefulSet", name)["spec"]["template"]


def arguments(pod):
    return pod["spec"]["containers"][0]["args"]


def settings(manifest, name):
    lines = one(manifest, "ConfigMap", name)["data"]["mayfly.conf"].splitlines()
    return dict(line.split(" ", 1) for line in lines)


class Shards(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.manifest = render(shards=3, enableSharding=True)

    def selected(self, selector):
        """The StatefulSets whose pods match."""

        def labels(name):
            pod = {"statefulset.kubernetes.io/pod-name": f"{name}-2"}
            return pod | template(self.manifest, name)["metadata"]["labels"]

        return [name for name in SETS if selects(selector, labels(name))]

    def test_every_object_fits_the_schemas(self):
        for item in self.manifest:
            validate(item, OLDEST_KUBERNETES, strict=True)

    def test_budgets_spreading_and_seeds_are_per_shard(self):
        for shard, name in enumerate(SETS, 1):
            pod = template(self.manifest, name)
            [apart] = one_value(pod["spec"]["affinity"]["podAntiAffinity"])
            [zones] = pod["spec"]["topologySpreadConstraints"]
            budget = one(self.manifest, "PodDisruptionBudget", name)["spec"]["selector"]
            service = one(self.manifest, "Service", f"mayfly-shard{shard}")["spec"]["selector"]
            spreading = [apart["labelSelector"], zones["labelSelector"]]
            for selector in [*spreading, budget, {"matchLabels": service}]:
                self.assertEqual(self.selected(selector), [name])
            self.assertIn(f"--shard={shard}", arguments(pod))
            seeds = f"--seeds=mayfly-shard{shard}.shop.svc.cluster.local:6379"
            self.assertIn(seeds, arguments(pod))
            config = settings(self.manifest, name)
            self.assertTrue(config["peers"].startswith(f"{name}-0.mayfly-nodes.shop."))
            self.assertEqual(config["initial-shards"], "1,2,3")
            others = {*"123"} - {str(shard)}
            self.assertEqual({*re.findall(r"-shard(\d)", config["shard-seeds"])}, others)

    def test_services_and_the_network_policy_cover_all_shards(self):
        for name in ["mayfly", "mayfly-nodes"]:
            selector = one(self.manifest, "Service", name)["spec"]["selector"]
            self.assertEqual(self.selected({"matchLabels": selector}), SETS)
        policy = one(self.manifest, "NetworkPolicy")["spec"]
        nodes, hooks = (rule["from"][0]["podSelector"] for rule in policy["ingress"][:2])
        self.assertEqual([self.selected(policy["podSelector"]), self.selected(nodes)], [SETS] * 2)
        for job in ["mayfly-enable", "mayfly-rebalance"]:
            labels = one(self.manifest, "Job", job)["spec"]["template"]["metadata"]["labels"]
            self.assertTrue(selects(hooks, labels) and not selects(nodes, labels))

    def test_pods_of_an_older_image_can_read_the_new_configuration(self):
        old = render(shards=3, image={"repository": "m", "tag": "0.8.0"})
        self.assertEqual(settings(old, "mayfly"), settings(render(shards=3), "mayfly"))
        overridden = render(shards=3, config={"shard-seed-timeout": 9})
        for manifest, count in [(self.manifest, 1), (old, 1), (overridden, 0)]:
            options = arguments(template(manifest, "mayfly"))
            self.assertEqual(options.count("--shard-seed-timeout=3"), count)

    def test_another_number_of_shards_restarts_no_pod(self):
        fewer = render(shards=1)
        self.assertEqual(template(fewer, "mayfly"), template(self.manifest, "mayfly"))
        self.assertNotIn("shard-seeds", settings(fewer, "mayfly"))
        self.assertEqual(every(fewer, "Job"), [])
        more = render(shards=12, rebalance=False)
        for name in SETS:
            self.assertEqual(template(more, name), template(self.manifest, name))
        self.assertEqual(every(more, "Job"), [])

    def test_an_unsharded_release_becomes_shard_1_in_place(self):
        before = one(render(), "StatefulSet")["spec"]
        after = one(self.manifest, "StatefulSet", "mayfly")["spec"]
        self.assertEqual({**before, "template": None}, {**after, "template": None})
        budget = one(self.manifest, "PodDisruptionBudget", "mayfly")["spec"]["selector"]
        name = {"statefulset.kubernetes.io/pod-name": "mayfly-0"}
        self.assertTrue(selects(budget, before["template"]["metadata"]["labels"] | name))

    def test_helm_never_deletes_a_shard_by_itself(self):
        objects = [it["metadata"] for it in self.manifest]
        objects = [it for it in objects if it["name"] == "mayfly-shard3"]
        policies = [it["annotations"].get("helm.sh/resource-policy") for it in objects]
        self.assertEqual(policies, ["keep"] * 4)

    def test_the_check_covers_every_shard(self):
        check = one(self.manifest, "Pod")["spec"]["containers"]
        self.assertEqual([it["env"][0]["value"] for it in check], [f"{it}-0" for it in SETS])

    def test_each_shard_restores_its_own_backup(self):
        manifest = render(shards=2, restore={**BACKUPS, "slots": ["0-9,20-16383", "10-19"]})
        self.assertIn("--load=/restore/dump-2.rdb", arguments(template(manifest, SETS[1])))
        self.assertEqual(settings(manifest, SETS[1])["shard-slots"], "10-19")

    def test_the_longest_names_fit(self):
        manifest = render("r" * 53, shards=100)
        names = {it["metadata"]["name"] for it in every(manifest, "StatefulSet")}
        self.assertEqual((len(names), max(map(len, names))), (100, 52))
        self.assertLessEqual(len(one(manifest, "Job")["metadata"]["name"]), 63)

    def test_values_that_cannot_work_are_refused_with_their_name(self):
        for values, expected in [
            ({"shards": -1}, "shards"),
            ({"config": {"shard-seeds": "a:1"}}, "use the value shards"),
            ({"restore": BACKUPS}, "{shard} needs the value shards"),
            ({"shards": 2, "restore": {**BACKUPS, "slots": ["0-16383"]}}, "restore.slots must"),
        ]:
            with self.assertRaisesRegex(CommandError, re.escape(expected)):
                render(**values)


def one_value(mapping):
    [value] = mapping.values()
    return value
