"""Lists what programs can rely on in one build of Muster. Each item is a line of text; `Hosts.gnt` adds the JSON keys."""

import base64
import http.client
import json
import re
import ssl
import subprocess
import sys

from google.protobuf import descriptor_pb2
from hosts import LIMIT_S, json_items, wait_for
from scenario import fields, lists

PROGRAMS = ["gnt", "muster-masterd", "muster-noded", "muster-hooksrv", "muster-web", "muster-devcluster"]
# Accepted, but left out of --help.
HIDDEN = [f"{group} show" for group in ["cluster", "node", "instance", "job", "os"]]
HIDDEN += ["cluster masterfailover", "cluster master-failover --yes-do-it", "cluster destroy --yes-do-it"]
# Ganeti's remote API with names that the scenario has, so that a GET has something to answer.
NAMES = {"groups": "rack2", "instances": "web1", "jobs": "5", "networks": "lan", "nodes": "node2", "query": "node"}
ROUTES = {
    "version": [""],
    "2": ["features", "info", "modify", "os", "redistribute-config", "tags", "filters", "groups", "instances", "jobs", "networks", "nodes"],
    "2/groups/*": ["", "assign-nodes", "modify", "rename", "tags"],
    "2/instances/*": ["", "console", "disk/0/grow", "export", "failover", "info", "migrate", "modify", "reboot", "recreate-disks"]
    + ["reinstall", "rename", "replace-disks", "shutdown", "startup", "tags"],
    "2/jobs/*": ["", "wait"],
    "2/networks/*": ["", "connect", "disconnect", "modify", "rename", "tags"],
    "2/nodes/*": ["", "evacuate", "migrate", "modify", "role", "tags"],
    "2/query/*": ["", "fields"],
}


def describe(hosts, source):
    programs = [program for program in PROGRAMS if (hosts.programs / program).exists()]
    items = {item for program in programs for item in command_line(hosts, [program])}
    items |= {f"hidden gnt {words}" for words in HIDDEN if hosts.run("gnt", *words.split(), "--help").returncode == 0}
    items |= {item for command in lists(hosts) for item in list_fields(hosts, command)}
    items |= {item for program in programs[1:-1] for item in configuration_keys(hosts, program)}
    items |= {*protobuf(hosts, source), *hook_variables(source), *client_library(source)}
    if "muster-web" in programs:
        items |= set(web(hosts))
    return items


def command_line(hosts, words):
    """Yields the verbs, aliases, flags and environment variables that the help of a command and its subcommands shows."""
    # A lone -h omits the rare flags.
    text, name = hosts.run(*words, "-hh").stdout, " ".join(words)
    yield f"verb {name}"
    flags = []
    for section, body in re.findall(r"^(\w[\w ]*):\n((?:  .*\n)+)", text, re.MULTILINE):
        if section == "Commands":
            for verb, rest in re.findall(r"^  ([a-z][\w-]*)(.*)", body, re.MULTILINE):
                yield from (f"verb {name} {alias}" for alias in re.findall(r"\[alias(?:es)?: ([\w-]+)\]", rest))
                yield from command_line(hosts, [*words, verb]) if verb != "help" else []
        # The connection's flags are the same for all verbs.
        elif section != "Examples" and (section != "Connection" or len(words) == 1):
            flags += re.findall(r"^ +(?:(-\w), )?(--[\w-]+)(?:[ =]\[?(<))?", body, re.MULTILINE)
            yield from (f"variable {name} {variable}" for variable in re.findall(r"\[env: (\w+)", body))
    for short, long, takes_value in flags:
        if long != "--help":
            yield from (f"flag {name} {flag}{' VALUE' if takes_value else ''}" for flag in [short, long] if flag)


def list_fields(hosts, command):
    yield from (f"field {command}: {field}" for field in fields(hosts, command))
    titles = hosts.run("gnt", *command.split()).stdout.splitlines()[0].split()
    yield from (f"column {command}: {number} {title}" for number, title in enumerate(titles, 1))


def configuration_keys(hosts, program):
    hosts.write("web/unknown.toml", "no_such_key = 1\n")
    refusal = hosts.run(program, "--config", "web/unknown.toml").stderr
    return (f"key {program}: {key}" for key in re.findall(r"`(\w+)`", refusal.split("expected one of")[1].splitlines()[0]))


def protobuf(hosts, source):
    root, compiled = source / "proto/proto", hosts.directory / "web/descriptors"
    files = [path.relative_to(root) for path in root.glob("**/*.proto")]
    subprocess.run([sys.executable, "-m", "grpc_tools.protoc", "-I.", f"-o{compiled}", *files], cwd=root, check=True)
    for file in descriptor_pb2.FileDescriptorSet.FromString(compiled.read_bytes()).file:
        for service in file.service:
            for method in service.method:
                streams = ["stream " * method.client_streaming, "stream " * method.server_streaming]
                yield f"rpc {service.name}.{method.name} {streams[0]}{method.input_type} {streams[1]}{method.output_type}"
        yield from messages("", file.message_type, file.enum_type)


def messages(outer, types, enums):
    """Yields a field's number, on which compiled programs rely, apart from its name, on which their source relies."""
    kinds = descriptor_pb2.FieldDescriptorProto
    for enum in enums:
        yield from (f"enum {outer}{enum.name}.{value.name} = {value.number}" for value in enum.value)
    for message in types:
        name = outer + message.name
        for field in message.field:
            kind = field.type_name.removeprefix(".muster.v1.") or kinds.Type.Name(field.type).removeprefix("TYPE_").lower()
            kind = "repeated " * (field.label == kinds.LABEL_REPEATED) + kind
            yield from [f"protobuf {name}.{field.number} {kind}", f"protobuf {name}.{field.name} {kind}"]
        yield from messages(f"{name}.", message.nested_type, message.enum_type)


def hook_variables(source):
    """Reads the hook reference, which is generated from the tables that make the scripts' environment."""
    part = section = ""
    shared = []
    # The releases have it at the second path.
    page = next(path for path in (source / "docs/hooks/reference.md", source / "docs/hooks.md") if path.exists())
    for line in page.read_text().splitlines():
        if line.startswith("## "):
            part = section = f"v{line[-1]}" if line.startswith("## Interface version") else "all"
        elif line.startswith("### "):
            section = f"{part} {line[4:]}"
        elif line.startswith("`"):
            yield from (f"hook {section}: {directory}" for directory in re.findall(r"`([\w-]+\.d)`", line))
        elif "(#instance-variables)" in line:
            yield from (f"hook {section}: {name}" for name in shared)
        elif line.startswith("As in [every operation]"):
            yield from (f"hook {section}: {name}" for name in re.findall(r"\b[A-Z][A-Z_]+\b", line))
        elif variable := re.match(r"\| ([A-Z][\w<>]*) \|", line):
            if section.endswith("Instance variables"):
                shared.append(variable.group(1))
            else:
                yield f"hook {section}: {variable.group(1)}"


def client_library(source):
    for path in (source / "client/src").glob("**/*.rs"):
        for kind, name in re.findall(r"^\s*pub (?:async )?(fn|struct|enum|const|mod|trait) (\w+)", path.read_text(), re.MULTILINE):
            yield f"client {kind} {name}"


def web(hosts):
    hosts.write("web/users", "admin admin write\n", 0o600)
    directory = hosts.directory / "web"
    hosts.write("web/web.toml", f'listen = "{hosts.network}.1:5080"\nusers = "{directory}/users"\nstate_dir = "{directory}"\n')
    hosts.spawn("web", directory / "web.log", "muster-web", "--config", directory / "web.toml")
    wait_for("muster-web listens", lambda: "serving address" in (directory / "web.log").read_text())
    for prefix, rests in ROUTES.items():
        for route in (f"/{prefix}/{rest}".rstrip("/") for rest in rests):
            yield from methods(hosts, route, route.replace("*", NAMES.get(prefix[2:-2], "")))
    for name, labels in re.findall(r"^(muster_\w+)(?:\{(.*)\})? ", request(hosts, "GET", "/metrics")[1], re.MULTILINE):
        yield f"metric {name}"
        yield from (f"metric {name} {label}" for label in re.findall(r'(\w+)="', labels))
    hosts.stop("web")


def methods(hosts, route, path):
    """Yields the methods that a route implements, and the keys that GET returns. The queue is drained, so nothing changes."""
    hosts.gnt("cluster queue drain")
    for method in ["GET", "PUT", "POST", "DELETE"]:
        status, text = request(hosts, method, path + "?bulk=1" * (method == "GET" and route[3:] in NAMES))
        if status not in [404, 405, 501]:
            yield f"route {method} {route}"
        if status == 200 and method == "GET":
            yield from (f"route GET {route}: {item}" for item in json_items(json.loads(text)))
    hosts.gnt("cluster queue undrain")


def request(hosts, method, path):
    context = ssl.create_default_context(cafile=None)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    connection = http.client.HTTPSConnection(f"{hosts.network}.1", 5080, context=context, timeout=LIMIT_S)
    headers = {"Authorization": "Basic " + base64.b64encode(b"admin:admin").decode(), "Content-Type": "application/json"}
    try:
        connection.request(method, path, None, headers)
        answer = connection.getresponse()
        return answer.status, answer.read().decode()
    finally:
        connection.close()
