"""Daily work with Docker's library for Python, and details of the API that the command line hides."""

import contextlib
import faulthandler
import http.client
import io
import os
import resource
import socket
import sys
import tarfile
import time
from pathlib import Path

import docker
from docker.types import EndpointSpec, SecretReference, ServiceMode, UpdateConfig
from docker.utils.socket import frames_iter

NODE = os.environ["NODE"]
PATIENCE = int(os.environ["PATIENCE"])
IMAGE = "web:1"


def client(node, version="auto"):
    return docker.DockerClient(f"unix://{os.getcwd()}/{node}.sock", version=version, timeout=PATIENCE)


n1, n2, n3 = map(client, ["n1", "n2", "n3"])


def same(got, expected):
    assert got == expected, f"expected {expected!r}, got {got!r}"


def becomes(read, expected):
    deadline = time.monotonic() + PATIENCE
    while (got := read()) != expected and time.monotonic() < deadline:
        time.sleep(0.1)
    same(got, expected)


@contextlib.contextmanager
def refused(status, text=""):
    try:
        yield
    except docker.errors.APIError as error:
        assert error.status_code == status and text in error.explanation, f"expected {status} {text!r}, got {error}"
    else:
        raise AssertionError(f"expected {status} {text!r}, got success")


def request(method, path, **options):
    return n1.api.request(method, n1.api.base_url + path, timeout=PATIENCE, **options)


def connect():
    connection = socket.socket(socket.AF_UNIX)
    connection.connect("n1.sock")
    return connection


def running(service):
    return [task for task in service.tasks() if task["Status"]["State"] == "running"]


def cluster_is_made():
    with refused(503, "not a swarm manager"):
        n1.services.list()
    with refused(501):
        n1.swarm.init(advertise_addr=NODE, data_path_addr=NODE.rsplit(".", 1)[0] + ".99")
    same(n1.swarm.init(advertise_addr=NODE), n1.info()["Swarm"]["NodeID"])
    for node in n2, n3:
        node.swarm.join([f"{NODE}:2377"], n1.swarm.attrs["JoinTokens"]["Worker"])
    for node in n1, n2, n3:
        same(node.images.load(Path("web.tar").read_bytes())[0].tags, [IMAGE])
    becomes(lambda: [node.attrs["Status"]["State"] for node in n1.nodes.list()], ["ready"] * 3)
    same(len(n1.nodes.list(filters={"role": "worker"})), 2)
    same(n1.api.services(), [])


def container_is_run_and_examined():
    same(n1.containers.run(IMAGE, "echo hello", remove=True), b"hello\n")
    web = n1.containers.run(IMAGE, name="web", detach=True, ports={8080: None}, mem_limit="64m")
    web.reload()
    assert int(web.ports["8080/tcp"][0]["HostPort"]) > 0, web.ports
    # The library loses output that arrives together with the headers, so the process waits for input.
    process = n1.api.exec_create(web.id, "sh -c 'read word; echo $word; echo err >&2; exit 3'", stdin=True)
    stream = n1.api.exec_start(process, socket=True)
    os.write(stream.fileno(), b"out\n")
    same(sorted(frames_iter(stream, tty=False)), [(1, b"out\n"), (2, b"err\n")])
    same(n1.api.exec_inspect(process)["ExitCode"], 3)
    archive = b"".join(web.get_archive("/www/index.html")[0])
    same(tarfile.open(fileobj=io.BytesIO(archive)).getnames(), ["index.html"])
    web.put_archive("/etc", archive)
    assert {"Path": "/etc/index.html", "Kind": 1} in web.diff(), web.diff()
    assert "httpd" in web.top()["Processes"][0][-1], web.top()
    assert "cpu_stats" in web.stats(stream=False, one_shot=True)
    with refused(409, "is already in use"):
        n1.containers.create(IMAGE, name="web")
    with refused(409):
        web.remove()
    web.stop(timeout=0)
    same(web.wait()["StatusCode"], 137)
    web.remove()
    with refused(404, "No such container: web"):
        n1.containers.get("web")


def past_output_ends_while_the_container_runs():
    talker = n1.containers.run(IMAGE, "sh -c 'echo said; exec sleep 3600'", detach=True)
    becomes(talker.logs, b"said\n")
    same(b"".join(talker.logs(stream=True, follow=True, until=time.time() + 0.5)), b"said\n")
    # The library's own attach() loses output that arrives together with the headers.
    answer = request("POST", f"/containers/{talker.id}/attach?logs=1&stream=0&stdout=1")
    same(answer.content, b"\1\0\0\0\0\0\0\5said\n")
    for version, kind in ("1.41", "raw"), ("1.42", "multiplexed"):
        answer = request("GET", f"/v{version}/containers/{talker.id}/logs?stdout=1")
        same(answer.headers["Content-Type"], f"application/vnd.docker.{kind}-stream")
    talker.remove(force=True)


def negative_stop_timeout_waits_for_the_process():
    script = "trap 'sleep 1; exit 5' TERM; echo ready; sleep 3600 & wait"
    slow = n1.containers.get(n1.api.create_container(IMAGE, ["sh", "-c", script], stop_timeout=-1)["Id"])
    slow.start()
    becomes(slow.logs, b"ready\n")
    slow.stop()
    same(slow.wait()["StatusCode"], 5)
    slow.remove()


def prune_spares_a_label():
    for name in "keep", "drop":
        last = n2.containers.create(IMAGE, labels={name: "1"})
        n2.volumes.create(name, labels={name: "1"})
        n2.networks.create(name, labels={name: "1"})
    same(n2.containers.prune({"label!": "keep"})["ContainersDeleted"], [last.id])
    same(n2.volumes.prune({"label!": "keep=1", "all": True})["VolumesDeleted"], ["drop"])
    same(n2.networks.prune({"label!": "keep"})["NetworksDeleted"], ["drop"])


def foreign_gateway_is_refused():
    pool = docker.types.IPAMPool(subnet="10.30.0.0/24", gateway="10.30.0.200")
    with refused(501):
        n1.networks.create("odd", driver="overlay", ipam=docker.types.IPAMConfig(pool_configs=[pool]))


def service_is_updated_and_old_tasks_keep_their_spec():
    network = n1.networks.create("back", driver="overlay")
    secret = n1.secrets.create(name="key", data=b"sesame\n")
    service = n1.services.create(
        IMAGE,
        ["sh", "-c", "cat /run/secrets/key; exec sleep 3600"],
        name="app",
        env=["V=1"],
        networks=["back"],
        secrets=[SecretReference(secret.id, "key")],
        stop_signal="SIGKILL",
        update_config=UpdateConfig(monitor=10**8),
    )
    becomes(lambda: len(running(service)), 1)
    becomes(lambda: b"".join(service.logs(stdout=True)), b"sesame\n")
    service.reload()
    same([vip["NetworkID"] for vip in service.attrs["Endpoint"]["VirtualIPs"]], [network.id])
    service.update(env=["V=2"])
    becomes(
        lambda: {task["Status"]["State"]: task["Spec"]["ContainerSpec"]["Env"] for task in service.tasks()},
        {"shutdown": ["V=1"], "running": ["V=2"]},
    )
    for rollback in "", "&rollback=previous":
        path = f"/services/app/update?version={service.version}{rollback}"
        answer = request("POST", path, json=service.attrs["Spec"])
        assert not answer.ok and "update out of sequence" in answer.text, f"{path}: {answer} {answer.text}"
    service.remove()


def task_tells_its_host_port():
    ports = EndpointSpec(ports={8081: (8080, "tcp", "host")})
    service = n1.services.create(IMAGE, name="edge", endpoint_spec=ports, mode=ServiceMode("global"), stop_signal="SIGKILL")
    port = {"Protocol": "tcp", "TargetPort": 8080, "PublishedPort": 8081, "PublishMode": "host"}
    becomes(lambda: [task["Status"]["PortStatus"] for task in running(service)], [{"Ports": [port]}] * 3)
    service.remove()


def old_version_applies_sysctls():
    sysctls = {"net.core.somaxconn": "321"}
    spec = {"TaskTemplate": {"ContainerSpec": {"Image": IMAGE, "Sysctls": sysctls}}, "Mode": {"Replicated": {"Replicas": 0}}}
    for minor in 39, 40:
        same(request("POST", f"/v1.{minor}/services/create", json={"Name": f"v{minor}", **spec}).status_code, 201)
        same(n1.api.inspect_service(f"v{minor}")["Spec"]["TaskTemplate"]["ContainerSpec"].get("Sysctls"), sysctls)


def oversized_body_harms_nobody():
    body = b'{"Name": "big"' + b" " * 3_000_000 + b"}"
    head = b"POST /volumes/create HTTP/1.1\r\nHost: netd\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n"
    with connect() as connection:
        with contextlib.suppress(ConnectionError):
            connection.sendall(head % len(body) + body)
        answer = http.client.HTTPResponse(connection)
        answer.begin()
        assert answer.status in (400, 413), answer.status
    with refused(404):
        n1.volumes.get("big")


def idle_connections_harm_nobody():
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    with contextlib.ExitStack() as idle:
        for _ in range(2000):
            idle.enter_context(connect())
        same(client("n1").containers.run(IMAGE, "echo alive", remove=True), b"alive\n")
    same(len(client("n1").nodes.list()), 3)


for trial in (
    cluster_is_made,
    container_is_run_and_examined,
    past_output_ends_while_the_container_runs,
    negative_stop_timeout_waits_for_the_process,
    prune_spares_a_label,
    foreign_gateway_is_refused,
    service_is_updated_and_old_tasks_keep_their_spec,
    task_tells_its_host_port,
    old_version_applies_sysctls,
    oversized_body_harms_nobody,
    idle_connections_harm_nobody,
):
    print(trial.__name__, file=sys.stderr)
    # The library reads streams without a time limit.
    faulthandler.dump_traceback_later(2 * PATIENCE, exit=True)
    trial()
