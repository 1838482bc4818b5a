#!/usr/bin/env python3
"""Records the answers of a lab in the middle of a takeover as recording.json.

    netd-lab up --name NAME --swarm --nodes 2
    record.py NAME DIRECTORY_OF_NETCTL
    netd-lab down --name NAME

The swarm runs `web` (n1, port 8080, network `front`, config `conf`) and `db` (n2, volume `rows`).
`site` (n1, port 8081, network `rear`) and `store` (n2, volume `files`) have moved to netd.
"""
import json
import pathlib
import subprocess
import sys

here = pathlib.Path(__file__).resolve().parent
lab, programs = f"/run/netd-lab/{sys.argv[1]}", sys.argv[2]
NODES = ["n1", "n2"]
# Certificates, tokens, and bulk that no check reads.
DROPPED = {"JoinTokens", "TLSInfo", "Plugins", "Peers", "Containers", "CreatedAt", "Created"}


def run(*command, stdin=None):
    return subprocess.run(command, input=stdin, check=True, stdout=subprocess.PIPE, text=True).stdout


def docker(node, line):
    return run("docker", f"--host=unix://{lab}/swarm/{node}.sock", *line.split(), stdin="level=1\n")


def ask(path, *options):
    return json.loads(run("curl", "-sSf", "--unix-socket", f"{lab}/n1.sock", *options, f"http://localhost{path}"))


def step(node, request):
    body = json.dumps({"socket": f"{lab}/swarm/{node}.sock", "step": request})
    identifier = ask(f"/nodes/{node}")["ID"]
    return ask(f"/netd/v1/nodes/{identifier}/migration", "-d", body)


def dockerd(node, path):
    status, answer = step(node, {"Dockerd": {"method": "GET", "path": path}})
    assert status == 200, answer
    return answer


def only(value, keys):
    return {key: value[key] for key in keys.split() if key in value}


def pruned(value):
    if isinstance(value, dict):
        return {key: pruned(field) for key, field in value.items() if key not in DROPPED}
    return [pruned(item) for item in value] if isinstance(value, list) else value


def deploy():
    run("sh", str(here / "../../../../../integration/src/image.sh"), "web:1", f"{lab}/web.tar")
    for node in NODES:
        docker(node, f"load -q -i {lab}/web.tar")
    docker("n1", "config create conf -")
    for network, subnet in [("front", "10.77.0.0/24"), ("rear", "10.78.0.0/24")]:
        docker("n1", f"network create -d overlay --subnet {subnet} {network}")
    for name, node, options in [
        ("web", "n1", "--network front --config conf -p mode=host,published=8080,target=8080"),
        ("db", "n2", "--mount src=rows,dst=/data"),
        ("site", "n1", "--network rear -p mode=host,published=8081,target=8080"),
        ("store", "n2", "--mount src=files,dst=/data"),
    ]:
        common = f"-q --no-resolve-image --stop-signal KILL --endpoint-mode dnsrr --constraint node.hostname=={node}"
        docker("n1", f"service create --name {name} {common} {options} web:1")
    for volume in ["rows", "files"]:
        pathlib.Path(f"{lab}/swarm/n2/volumes/{volume}/_data/file").write_text("1")
    socket = f"--docker-socket={lab}/swarm/{{name}}.sock"
    run(f"{programs}/netctl", f"--socket={lab}/n1.sock", "migrate", socket, "move", "site", "store")


def read_node(node):
    facts = step(node, "Facts")
    facts["info"] = only(facts["info"], "DockerRootDir Swarm")
    facts["info"]["Swarm"] = only(facts["info"]["Swarm"], "NodeID NodeAddr LocalNodeState ControlAvailable")
    facts["free_bytes"] = 10 << 30
    images = [only(image, "Id RepoTags") for image in dockerd(node, "/images/json")]
    return {
        "Facts": facts,
        "Doctor": [check for check in step(node, "Doctor") if check["Name"] == "forwarding"],
        "Listeners": step(node, "Listeners"),
        "Tasks": step(node, "Tasks"),
        "images": images,
    }


def read():
    swarm = {path: dockerd("n1", path) for path in "/swarm /nodes /services /secrets /configs /networks /tasks".split()}
    netd = {path: ask(path) for path in "/swarm /nodes /services /configs /networks /tasks".split()}
    for cluster in [swarm, netd]:
        cluster["/tasks"] = [only(task, "ID ServiceID NodeID DesiredState Status") for task in cluster["/tasks"]]
        for node in cluster["/nodes"]:
            node["Description"]["Resources"] = {"NanoCPUs": 2 * 10**9, "MemoryBytes": 4 << 30}
    record = ask("/netd/v1/takeover")
    paths = "/cluster /nodes /services /tasks /cluster/volumes /blocks /addresses /backups".split()
    api = {path: ask(f"/netd/v1{path}") for path in paths}
    nodes = {node: read_node(node) for node in NODES}
    takeover = {"journal": json.loads(record["journal"]), "moved": record["services"]}
    return {"swarm": pruned(swarm), "netd": pruned(netd), "api": api, **takeover, **nodes}


def lines(value, depth):
    """JSON with a line for each service, node, network or other object."""
    if depth == 0 or not isinstance(value, (dict, list)) or not value:
        return json.dumps(value, separators=(",", ":"))
    if isinstance(value, list):
        return "[\n" + ",\n".join(lines(item, 0) for item in value) + "\n]"
    return "{\n" + ",\n".join(f'"{key}":{lines(field, depth - 1)}' for key, field in value.items()) + "\n}"


deploy()
text = lines(read(), 3) + "\n"
for node in NODES:
    text = text.replace(f"{lab}/swarm/{node}.sock", "/var/run/docker.sock")
    text = text.replace(f"{lab}/swarm/{node}", "/var/lib/docker").replace(f"{lab}/{node}", "/var/lib/netd")
(here / "recording.json").write_text(text)
