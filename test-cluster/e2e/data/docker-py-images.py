"""Uses images and builds through docker-py, as its own tests do. Prints the results as JSON."""
import io
import json
import sys
import time

import docker

client = docker.from_env()
api = client.api
registry = sys.argv[1]
BASE = "FROM localhost/busybox:1\n"


def build(dockerfile, **options):
    return list(api.build(fileobj=io.BytesIO(dockerfile.encode()), decode=True, **options))


def cached(**options):
    lines = build(BASE + "ENV FOO=bar\nRUN touch a\nRUN touch b\n", **options)
    return sum("Using cache" in line.get("stream", "") for line in lines)


def layers(name):
    return len(api.inspect_image(name)["RootFS"]["Layers"])


results = {}
results["pulled"] = client.images.pull(registry + "/team/busybox", tag="1").tags
cached(tag="build1")
results["cached"] = [cached(tag="build2", cache_from=["build1"]), cached(tag="build2", cache_from=["nosuchtag"])]
cached(tag="squashed", squash=True)
results["layers"] = [layers("build2"), layers("squashed")]
build("FROM scratch\nARG test\nUSER $test\n", tag="user", buildargs={"test": "OK"}, labels={"a": "b"})
config = api.inspect_image("user")["Config"]
results["config"] = [config["User"], config["Labels"], config.get("OnBuild") or []]
for tag, labels in [("labelled", {"a": "$b\n"}), ("plain", None)]:
    build(BASE + "ENV labels=1\n", tag=tag, labels=labels)
results["labels"] = [client.images.get(tag).labels.get("a") for tag in ["labelled", "plain"]]
results["stderr"] = [line["stream"] for line in build(BASE + "RUN echo oops >&2\n", nocache=True) if "\x1b" in line.get("stream", "")]
results["failed"] = build(BASE + "RUN ping -c1 192.0.2.1\n", network_mode="none", nocache=True)[-1]["errorDetail"]["code"]
hosts = build(BASE + "RUN cat /etc/hosts\n", extra_hosts={"a.test": "127.0.0.1"}, nocache=True)
results["hosts"] = any("127.0.0.1\ta.test" in line.get("stream", "") for line in hosts)
results["built"] = client.images.build(fileobj=io.BytesIO((BASE + "CMD echo Successfully built abcd\n").encode()))[0].id
stages = BASE.replace("\n", " AS one\n") + 'SHELL ["sh", "-ec"]\nFROM one\nENV unused=1\nFROM one\nEXPOSE 80-81\nCMD top\n'
lines = build(stages, tag="stages")
ids = [line["aux"]["ID"] for line in lines if "aux" in line]
config = api.inspect_image(ids[-1])["Config"]
results["stages"] = [len(ids), config["Cmd"], list(config["ExposedPorts"])]
events = api.events(since=1, until=int(time.time()) + 1, filters={"type": "image"}, decode=True)
results["events"] = [[event["Action"], event["Actor"]["Attributes"]["name"]] for event in events if event["id"] == ids[-1]]
results["earlier"] = "unused=1" in api.inspect_image(ids[1])["Config"]["Env"]
only_from = next(line["aux"]["ID"] for line in build(BASE) if "aux" in line)
results["unchanged"] = [only_from == api.inspect_image("localhost/busybox:1")["Id"], build("FROM scratch")[-1]["error"]]
build(BASE + "ONBUILD ENV a=b\n", tag="triggers")
lines = build("FROM triggers\nEXPOSE $EMPTY\nWORKDIR /w\nCOPY --chown=5 Dockerfile .\nRUN stat -c owner=%u .\n")
results["classic"] = [line["stream"] for line in lines if any(word in line.get("stream", "") for word in ["#", "owner"])]
results["quiet"] = {"stream": "why\n"} in build(BASE + "RUN echo why; false\n", quiet=True)
results["missing"] = "error" in build("FROM localhost/missing:1")[-1]
data = b"".join(api.get_image("localhost/busybox:1"))
results["loaded"] = [line["stream"] for line in api.load_image(data)]
results["damaged"] = list(next(api.load_image(b"junk")))
removed = api.remove_image("user", force=True)
results["removed"] = [list(item)[0] for item in removed]
pruned = api.prune_images({"dangling": True})
results["pruned"] = {"Deleted": results["built"]} in pruned["ImagesDeleted"]
print(json.dumps(results))
