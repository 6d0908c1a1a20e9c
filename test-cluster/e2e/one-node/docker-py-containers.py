"""Uses containers through docker-py as its users do. Each function is a case. Prints "passed" at the end."""
import http.client
import io
import signal
import time
from pathlib import Path
from socket import SHUT_RDWR

import docker
import requests
from docker.utils.socket import next_frame_header, read_exactly


class ExactResponse(http.client.HTTPResponse):
    """docker-py loses output that arrives with the headers. The agent waits for it, but the proxy of the tests does not."""

    def __init__(self, sock, *args, **options):
        super().__init__(sock, *args, **options)
        self.fp = io.BufferedReader(self.fp.detach(), 1)


docker.transport.unixconn.UnixHTTPConnection.response_class = ExactResponse
client = docker.from_env(timeout=60)
api = client.api
TOOLS = "localhost/tools:1"


def create(command, **options):
    host = api.create_host_config(**options.pop("host", {}))
    return api.create_container(TOOLS, command, host_config=host, **options)["Id"]


def run(command, **options):
    container = create(command, **options)
    api.start(container)
    return container


def finish(command, **options):
    """Returns the exit code and the output."""
    container = run(command, **options)
    code = api.wait(container)["StatusCode"]
    return code, api.logs(container)


def check(actual, expected):
    assert actual == expected, f"{actual!r} is not {expected!r}"


def refused(call, words):
    try:
        call()
    except docker.errors.APIError as error:
        assert words in error.explanation, error.explanation
    else:
        raise AssertionError(f"not refused: {words}")


def reads_back_what_was_written():
    host = {
        "tmpfs": {"/a": "size=3M"},
        "isolation": "default",
        "auto_remove": True,
        "cpu_shares": 512,
        "mem_swappiness": 40,
        "init": True,
        "log_config": docker.types.LogConfig(type="", config={"max-file": "100"}),
    }
    container = create("true", host=host, environment={"UNSET": None, "BLANK": ""}, stop_timeout=25)
    inspected = api.inspect_container(container)
    written = inspected["HostConfig"]
    check([written[key] for key in ("Tmpfs", "Isolation", "AutoRemove")], [{"/a": "size=3M"}, "default", True])
    check([written[key] for key in ("CpuShares", "MemorySwappiness", "Init")], [512, 40, True])
    check(written["LogConfig"], {"Type": "json-file", "Config": {"max-file": "100"}})
    check(inspected["Config"]["StopTimeout"], 25)
    check(api.inspect_container(create("true", stop_timeout=-1))["Config"]["StopTimeout"], -1)
    refused(lambda: api.update_container(container, restart_policy={"Name": "always"}), "AutoRemove is enabled")
    assert {"UNSET", "BLANK="} <= set(inspected["Config"]["Env"])
    refused(lambda: create("true", host={"device_cgroup_rules": ["c 7:128 rwm"]}), "allow-privileged")


def links_pass_variables():
    name = api.inspect_container(run("cat", stdin_open=True, environment={"FOO": "1"}))["Name"][1:]
    code, output = finish("sh -c 'env; ping -c 1 other'", host={"links": {name: "other"}})
    assert code == 0 and b"OTHER_NAME=" in output and b"OTHER_ENV_FOO=1" in output, output


def links_need_a_running_container_at_the_start():
    linked = create("cat", name="later", stdin_open=True, ports=[80])
    container = create("env", host={"links": {"later": "db"}})
    refused(lambda: api.start(container), "Cannot link to a non running container: /later AS /")
    api.start(linked)
    api.start(container)
    api.wait(container)
    address = api.inspect_container(linked)["NetworkSettings"]["IPAddress"]
    assert f"DB_PORT=tcp://{address}:80".encode() in api.logs(container)


def links_are_in_the_hosts_file_and_follow_their_container():
    linked = run("cat", name="first", stdin_open=True, hostname="box")
    container = run("cat", name="linking", stdin_open=True, host={"links": {"first": "db"}})
    api.rename(linked, "second")
    api.restart(linked, timeout=0)
    address = api.inspect_container(linked)["NetworkSettings"]["IPAddress"]
    found = client.containers.get(container).exec_run("sh -c 'grep -w box /etc/hosts; echo $DB_NAME'").output
    check(found, f"{address}\tdb box second\n/linking/db\n".encode())
    check(api.inspect_container(container)["HostConfig"]["Links"], ["/second:/linking/db"])
    check(api.containers(filters={"id": linked})[0]["Names"], ["/second", "/linking/db"])
    api.remove_container("linking/db", link=True)
    check(api.inspect_container(container)["HostConfig"]["Links"], None)
    refused(lambda: api.remove_container("linking/db", link=True), "No such container")


def has_link_local_addresses():
    def at(address):
        return api.create_networking_config({"bridge": api.create_endpoint_config(link_local_ips=[address])})

    server = run("cat", stdin_open=True, networking_config=at("169.254.8.8"))
    endpoint = api.inspect_container(server)["NetworkSettings"]["Networks"]["bridge"]
    check(endpoint["IPAMConfig"], {"LinkLocalIPs": ["169.254.8.8"]})
    code, output = finish("ping -c 1 169.254.8.8", networking_config=at("169.254.8.9"))
    assert code == 0, output
    refused(lambda: create("true", networking_config=at("10.0.0.1")), "is not a link-local IPv4 address")


def reports_the_volume_of_a_container_that_removes_itself():
    since = int(time.time())
    container = run("cat", stdin_open=True, volumes=["/data"], host={"auto_remove": True})
    name = api.inspect_container(container)["Mounts"][0]["Name"]
    api.kill(container)
    events = api.events(since=since, filters={"volume": name}, decode=True)
    check({next(events)["Action"] for _ in range(4)}, {"create", "mount", "unmount", "destroy"})
    events.close()


def knows_itself_by_its_short_id():
    log = docker.types.LogConfig(type="json-file", config={"labels": "b,a"})
    container = run("hostname", labels={"a": "x y", "b": "1"}, host={"log_config": log})
    api.wait(container)
    output = api.get(f"{api.base_url}/containers/{container}/logs?stdout=1&details=1").content
    check(output[8:].decode(), f"a=x+y,b=1 {container[:12]}\n")
    inspected = api.inspect_container(container)
    check(inspected["Config"]["Hostname"], container[:12])
    for field in ("HostnamePath", "HostsPath", "LogPath"):
        assert container[:12] in Path(inspected[field]).read_text(), field
    other = run("sleep 99")
    check(finish(f"ping -c 1 {other[:12]}")[0], 0)
    assert "nameserver" in Path(inspected["ResolvConfPath"]).read_text()


def hides_more_paths():
    masked = api.inspect_container(create("true"))["HostConfig"]["MaskedPaths"] + ["/proc/cpuinfo"]
    container = api.create_container(TOOLS, "cat /proc/cpuinfo", host_config={"MaskedPaths": masked})
    api.start(container)
    check([api.wait(container)["StatusCode"], api.logs(container)], [0, b""])
    check(api.inspect_container(container)["HostConfig"]["MaskedPaths"], masked)


def refuses_a_missing_bind_source():
    mounts = [docker.types.Mount("/a", "/no/such", type="bind")]
    refused(lambda: create("true", host={"mounts": mounts}), "bind source path does not exist: /no/such")


def removes_anonymous_volumes_with_their_container():
    container = run("sleep 99", volumes=["/own"], host={"auto_remove": True})
    name = api.inspect_container(container)["Mounts"][0]["Name"]
    check([volume["Name"] for volume in api.volumes({"name": f"^{name[:8]}.*$"})["Volumes"]], [name])
    api.remove_container(container, force=True)
    refused(lambda: api.inspect_volume(name), "no such volume")


def has_volumes_before_the_start():
    since = time.time()
    container = create("true", host={"binds": ["early:/a"]})
    check(api.inspect_container(container)["Mounts"][0]["Source"], api.inspect_volume("early")["Mountpoint"])
    check(api.volumes({"driver": "other"})["Volumes"], [])
    api.start(container)
    api.wait(container)
    api.remove_container(container)
    api.remove_volume("early")
    events = api.events(since=since, until=time.time(), filters={"volume": "early"}, decode=True)
    check([event["Action"] for event in events], ["create", "mount", "unmount", "destroy"])


def has_names_on_its_network():
    refused(lambda: api.create_network("default"), "operation is not permitted on predefined default network")
    pools = [docker.types.IPAMPool(subnet="fd00:389::/64")]
    api.create_network("named", ipam=docker.types.IPAMConfig(pool_configs=pools))
    refused(lambda: api.create_network("same", ipam=docker.types.IPAMConfig(pool_configs=pools)), "Pool overlaps")
    container = run("sleep 99", hostname="mail", host={"network_mode": "named"})
    check(api.inspect_container(container)["NetworkSettings"]["Networks"]["named"]["Aliases"], [container[:12]])
    refused(lambda: api.connect_container_to_network(container, "named"), "already exists in network named")
    check(finish("ping -c 1 mail", host={"network_mode": "named"})[0], 0)
    joined = create("true", host={"network_mode": f"container:{container}"})
    check(api.inspect_container(joined)["Config"]["Hostname"], "mail")


def runs_programs_in_a_tmpfs_on_request():
    script = "sh -c 'cp /bin/true /a && /a/true && ! touch /etc/hosts'"
    check(finish(script, host={"tmpfs": {"/a": "exec"}, "read_only": True})[0], 0)


def has_a_name_whose_case_does_not_matter():
    create("true", name="Open", stop_timeout=10**6)
    refused(lambda: create("true", name="open"), "already exists")


def has_the_size_of_its_terminal():
    container = api.create_container(TOOLS, "stty size", tty=True, host_config={"ConsoleSize": [31, 97]})
    api.start(container)
    api.wait(container)
    check(api.logs(container), b"31 97\r\n")


def volumes_are_shared():
    run("true", name="source", volumes=["/shared"])
    other = create("true", host={"volumes_from": ["source"]})
    check([mount["Destination"] for mount in api.inspect_container(other)["Mounts"]], ["/shared"])


def stopped_containers_keep_their_volumes():
    owner = run("true", volumes=["/own"], host={"binds": ["kept:/kept"]})
    api.wait(owner)
    names = {mount["Name"] for mount in api.inspect_container(owner)["Mounts"]}
    refused(lambda: api.remove_volume("kept"), f"volume is in use - [{owner}]")
    check(names & {volume["Name"] for volume in api.volumes({"dangling": True})["Volumes"]}, set())
    check(names & set(api.prune_volumes()["VolumesDeleted"]), set())
    heir = create("true", host={"volumes_from": [owner]})
    api.remove_container(owner, v=True)
    api.remove_container(heir)
    for name in names:
        api.remove_volume(name)


def waits_for_conditions():
    try:
        api.wait(create("true"), condition="removed", timeout=1)
    except requests.exceptions.ConnectionError:
        pass
    else:
        raise AssertionError("a container that exists counts as removed")
    check(api.wait(run("sleep 1", host={"auto_remove": True}), condition="removed")["StatusCode"], 0)
    restarting = run("sleep 1", host={"restart_policy": {"Name": "always"}})
    check(api.wait(restarting)["StatusCode"], 0)
    refused(lambda: api.remove_container(restarting), "You cannot remove ")


def selects_logs():
    container = run("printf 'a\\nb\\n'")
    api.wait(container)
    logs = [api.logs(container, **options) for options in ({}, {"tail": 1}, {"tail": 0}, {"until": 1})]
    check(logs, [b"a\nb\n", b"b\n", b"", b""])
    check(api.logs(create("true"), follow=True), b"")


def kills_with_signals():
    for given in (None, 9, "SIGKILL", signal.SIGKILL):
        container = run("sleep 99")
        api.kill(container, signal=given)
        state = api.inspect_container(container)["State"]
        check([state["Running"], state["ExitCode"]], [False, 137])


def publishes_ports():
    bindings = {"1111": ("127.0.0.1", "4567"), "2222": None, "3333": "4567-4569"}
    container = run("sleep 99", ports=list(bindings), host={"port_bindings": bindings})
    check(api.port(container, "1111"), [{"HostIp": "127.0.0.1", "HostPort": "4567"}])
    assert int(api.port(container, "2222")[0]["HostPort"]) > 0
    check(api.port(container, "3333")[0]["HostPort"], "4568")


def attaches_before_the_start():
    container = create("printf hello")
    socket = api.attach_socket(container, {"stdout": 1, "stream": 1, "logs": 1})
    api.start(container)
    check(next_frame_header(socket), (1, 5))
    check(read_exactly(socket, 5), b"hello")


def detaches_with_keys():
    container = run("cat", stdin_open=True, tty=True)
    socket = api.attach_socket(container, {"stdin": True, "stream": True, "detachKeys": "ctrl-x"})
    socket._sock.sendall(b"\x18")
    try:
        while True:
            socket._sock.sendall(b"more\n")
            time.sleep(0.1)
    except OSError:
        check(api.inspect_container(container)["State"]["Running"], True)


def executes_commands():
    container = run("cat", stdin_open=True, host={"group_add": ["777"]})

    def execute(command, start=None, **options):
        started = api.exec_create(container, command, **options)
        return api.exec_start(started, **(start or {})), api.exec_inspect(started)["ExitCode"]

    both = ["sh", "-c", "echo out; sleep 0.3; echo err >&2; exit 3"]
    check(execute(both, {"demux": True}), ((b"out\n", b"err\n"), 3))
    check(execute(both, tty=True), (b"out\r\nerr\r\n", 3))
    check(execute("pwd", workdir="/var"), (b"/var\n", 0))
    check(execute(["sh", "-c", "echo $X"], environment=["X=Y"]), (b"Y\n", 0))
    check(execute("nosuch")[1], 127)
    refused(lambda: execute("nosuch", {"detach": True}), "executable file not found")
    assert b"777" in execute("id -G", user="1")[0]
    check([execute(both, stderr=False), execute(both, stdout=False)], [(b"out\n", 3), (b"err\n", 3)])
    check(execute("sleep 99", stdout=False, stderr=False), (b"", None))
    detached = api.exec_create(container, "sleep 98")
    api.exec_start(detached, detach=True)
    assert str(api.exec_inspect(detached)["Pid"]) in [process[1] for process in api.top(container)["Processes"]]
    late = api.exec_create(container, "true")
    assert late["Id"] in api.inspect_container(container)["ExecIDs"]
    api.pause(container)
    refused(lambda: api.exec_start(late), "is paused")
    api.unpause(container)
    api.remove_container(container, force=True)
    refused(lambda: api.exec_inspect(late), "No such exec instance")


def commands_outlive_their_clients():
    container = run("cat", stdin_open=True)
    # It writes until after its client has gone.
    script = "until [ -e /go ]; do echo waits; sleep 0.05; done; seq 100000; exit 7"
    command = api.exec_create(container, ["sh", "-c", script])
    api.exec_start(command, socket=True)._sock.shutdown(SHUT_RDWR)
    api.exec_start(api.exec_create(container, "touch /go"))
    while api.exec_inspect(command)["Running"]:
        time.sleep(0.05)
    check(api.exec_inspect(command)["ExitCode"], 7)


def changes_limits():
    container = run(["sleep", "99"], host={"cpu_shares": 512, "mem_limit": 64 << 20})
    api.update_container(container, cpu_shares=256, cpuset_cpus="0", mem_limit=32 << 20)
    host = api.inspect_container(container)["HostConfig"]
    check((host["CpuShares"], host["CpusetCpus"], host["Memory"]), (256, "0", 32 << 20))
    for given, expected in (({"cpu_period": 50000}, 0), ({"cpu_quota": 20000}, 20000), ({"cpu_quota": -1}, -1)):
        api.update_container(container, **given)
        host = api.inspect_container(container)["HostConfig"]
        check((host["CpuQuota"], host["CpuPeriod"], host["NanoCpus"]), (expected, 50000, 0))
    for given, expected in ((30, 30), (-1, 0), (30, 30), (0, 0)):
        api.post(f"{api.base_url}/containers/{container}/update", json={"PidsLimit": given}).raise_for_status()
        check(api.inspect_container(container)["HostConfig"]["PidsLimit"], expected)
    api.kill(container)


def reports_requests_as_events():
    since = time.time()
    container = run("sleep 99", stop_signal="SIGUSR1")
    api.update_container(container, cpu_shares=256)
    list(api.get_archive(container, "/etc/hosts")[0])
    api.stop(container, timeout=0)
    wanted = {"container": container, "event": ["update", "archive-path", "kill"]}
    events = list(api.events(since=since, until=time.time(), filters=wanted, decode=True))
    check([event["Action"] for event in events], wanted["event"])
    check(events[-1]["Actor"]["Attributes"]["signal"], "10")
    check(api.get(f"{api.base_url}/events?since=200&until=100").status_code, 400)


def prunes_ended_containers():
    ended, running = run(["sh", "-c", "echo hello > /file"]), run("sleep 99")
    api.wait(ended)
    result = api.prune_containers()
    assert ended in result["ContainersDeleted"] and running not in result["ContainersDeleted"]
    assert result["SpaceReclaimed"] > 0


def commits_ports_but_not_the_marker():
    container = run("test -f /.dockerenv", ports=[80])
    check([api.wait(container)["StatusCode"], "/.dockerenv" in str(api.diff(container))], [0, False])
    image = api.commit(container)["Id"]
    assert "80/tcp" in api.inspect_image(image)["Config"]["ExposedPorts"]
    api.remove_image(image)


def has_models():
    assert "GoVersion" in client.version()
    check(client.containers.run(TOOLS, "echo hello", remove=True), b"hello\n")
    container = client.containers.run(TOOLS, "sleep 99", detach=True)
    check([container.image, container.status], [client.images.get(TOOLS), "created"])
    container.reload()
    check([container.status, container in client.containers.list()], ["running", True])
    refused(lambda: client.containers.create(TOOLS, name=container.name), "is already in use")


for case in [value for value in list(globals().values()) if callable(value) and getattr(value, "__module__", "") == __name__]:
    if case not in (ExactResponse, create, run, finish, check, refused):
        print(case.__name__, flush=True)
        case()
for left in client.containers.list(all=True):
    left.remove(force=True, v=True)
print("passed")
