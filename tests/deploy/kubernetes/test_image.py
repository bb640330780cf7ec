"""The files of the image, and its default command."""

import re

import yaml
from chart import CHART
from host import MAYFLY, TOP, run, wait_until
from release import REPOSITORY, Namespace

VALUES = yaml.safe_load((CHART / "values.yaml").read_text())
IMAGE = f"{REPOSITORY}:{run(MAYFLY, '--version').split()[1]}"


class Image(Namespace):
    def test_the_image_has_little_besides_its_stripped_programs(self):
        image = self.folder / "image"
        run(TOP / "tuning/container/assemble", image, MAYFLY, MAYFLY.with_name("mayfly-loadgen"))
        programs = list(image.glob("usr/local/bin/*"))
        others = [path for path in image.rglob("*") if path.is_file() and path not in programs]
        self.assertLess(sum(path.stat().st_size for path in others), 8 << 20)
        self.assertNotIn(".debug_line", run("readelf", "--sections", *programs))

    def test_the_default_command_serves_as_any_user_and_stops_at_sigterm(self):
        # The image's own user, and one of the kind that OpenShift assigns.
        for name, user in [("own", {}), ("assigned", {"runAsUser": 1_000_680_000})]:
            security = {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}, **user}
            container = {"name": "c", "image": IMAGE, "securityContext": VALUES["securityContext"]}
            spec = {"securityContext": security, "containers": [container]}
            self.apply("Pod", name, spec={**spec, "restartPolicy": "Never"})
            self.serve(name)

    def serve(self, name):
        self.shell(f"kubectl wait --for=condition=Ready pod/{name} --timeout=300s")
        for line in ["\nready", "the password is"]:
            wait_until(line.strip(), lambda it=line: it in self.shell(f"kubectl logs {name}"))
        status = self.get(f"pod {name}")["status"]
        password = re.search(r"the password is (\w+)", self.shell(f"kubectl logs {name}"))[1]
        self.assertIn("NOAUTH", run("redis-cli", "-h", status["podIP"], "-p", 5001, "GET", "k"))
        client = ["redis-cli", "--no-auth-warning", "-a", password, "-h", status["podIP"], "-p"]
        wait_until("a node writes", lambda: run(*client, 5001, "SET", "k", "v") == "OK\n")
        wait_until("another reads", lambda: run(*client, 5003, "GET", "k") == "v\n")
        container = status["containerStatuses"][0]["containerID"].removeprefix("containerd://")
        self.shell(f"ctr --namespace k8s.io tasks kill --signal TERM {container}")
        self.shell(f"kubectl wait --for=jsonpath=.status.phase=Succeeded pod/{name} --timeout=300s")
