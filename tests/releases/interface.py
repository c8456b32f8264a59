"""Lists what programs can rely on in one build of Muster. Each item is a line of text; `Hosts.gnt` adds the JSON keys."""

import base64
import json
import re
import subprocess
import sys

from google.protobuf import descriptor_pb2
from hosts import json_items
from scenario import LISTS, fields

PROGRAMS = ["gnt", "muster-masterd", "muster-noded", "muster-hooksrv", "muster-web", "muster-devcluster"]
# Accepted, but left out of --help.
HIDDEN = [f"{group} show" for group in ["cluster", "node", "instance", "job", "os"]]
HIDDEN += ["cluster masterfailover", "cluster master-failover --yes-do-it", "cluster destroy --yes-do-it"]
HIDDEN += ["instance list --no-header", "cluster notify modify --project shop"]
# Lists whose rows are not stored data, or change with every command.
OTHER_LISTS = ["node volumes", "node list-storage", "backup status", "backup remote backups vault", "cluster audit"]
# Lists that have no rows here, with their arguments.
EMPTY_LISTS = {"backup list-files": "backup list-files back1", "web user list": "web user list"}
# What only Muster's daemons call. `gnt-cluster master-failover` calls MasterService.TakeOver.
INTERNAL_RPC = re.compile(r"(Agent|Enrolment|Hook|HostShutdown|Node\w*|Transfer)Service\.|MasterService\.(?!TakeOver$)")
# What the manual shows of the client library, and the connection that it needs, by file.
CLIENT = {"lib": ["lists"], "lists": ["jobs", "exports"], "events": ["watch_events"], "connection": ["Master", "connect"]}
# Ganeti's remote API with names that the scenario has, so that a GET has something to answer.
NAMES = {"groups": "rack2", "instances": "web1", "jobs": "5", "networks": "lan", "nodes": "node2", "query": "node"}


def describe(hosts, source):
    items = {item for program in PROGRAMS for item in command_line(hosts, [program])}
    items |= {f"hidden gnt {words}" for words in HIDDEN if hosts.run("gnt", *words.split(), "--help").returncode == 0}
    items |= {item for command in LISTS + OTHER_LISTS for item in list_fields(hosts, command)}
    items |= {f"field {verb}: {field}" for verb, command in EMPTY_LISTS.items() for field in fields(hosts, command)}
    items |= {item for program in PROGRAMS[1:-1] for item in configuration_keys(hosts, program)}
    return items | {*protobuf(hosts, source), *hook_variables(source), *client_library(source), *web(hosts)}


def command_line(hosts, words):
    """Yields the verbs, aliases, flags and environment variables that the help of a command and its subcommands shows."""
    # A lone -h omits the rare flags.
    text, name = hosts.run(*words, "-hh").stdout, " ".join(words)
    yield f"verb {name}"
    flags = []
    for section, body in re.findall(r"^(\w[\w -]*):\n((?:  .*\n)+)", text, re.MULTILINE):
        if section == "Commands":
            yield from (f"verb {name} {alias}" for alias in re.findall(r"\[alias(?:es)?:\s+([\w-]+)\]", body))
            for verb in re.findall(r"^  ([a-z][\w-]*)", body, re.MULTILINE):
                yield from command_line(hosts, [*words, verb]) if verb != "help" else []
        # The connection's flags are the same for all verbs.
        elif section != "Examples" and (section != "Connection" or len(words) == 1):
            flags += re.findall(r"^ +(?:(-\w), )?(--[\w-]+)(?:[ =]\[?(<))?", body, re.MULTILINE)
            yield from (f"variable {name} {variable}" for variable in re.findall(r"\[env:\s+(\w+)", body))
            yield from (f"flag {name} {alias}" for alias in re.findall(r"\[alias(?:es)?:\s+(--[\w-]+)\]", body))
    for short, long, takes_value in flags:
        if long != "--help":
            yield from (f"flag {name} {flag}{' VALUE' if takes_value else ''}" for flag in [short, long] if flag)


def list_fields(hosts, command):
    verb = command.removesuffix(" vault")
    yield from (f"field {verb}: {field}" for field in fields(hosts, command))
    titles = hosts.run("gnt", *command.split()).stdout.splitlines()[0].split()
    yield from (f"column {verb}: {number} {title}" for number, title in enumerate(titles, 1))


def configuration_keys(hosts, program):
    hosts.write("web/unknown.toml", "no_such_key = 1\n")
    refusal = hosts.run(program, "--config", "web/unknown.toml").stderr
    return (f"key {program}: {key}" for key in re.findall(r"`(\w+)`", refusal.split("expected one of")[1].splitlines()[0]))


def protobuf(hosts, source):
    root, compiled = source / "proto/proto", hosts.directory / "web/descriptors"
    files = [path.relative_to(root) for path in root.glob("**/*.proto")]
    subprocess.run([sys.executable, "-m", "grpc_tools.protoc", "-I.", f"-o{compiled}", *files], cwd=root, check=True)
    types, public, internal = {}, [], []
    for file in descriptor_pb2.FileDescriptorSet.FromString(compiled.read_bytes()).file:
        types.update(named_types("", [*file.message_type, *file.enum_type]))
        for service in file.service:
            for method in service.method:
                name, ends = f"{service.name}.{method.name}", [short(method.input_type), short(method.output_type)]
                if INTERNAL_RPC.match(name):
                    internal += ends
                    continue
                public += ends
                yield f"rpc {name} {'stream ' * method.client_streaming}{ends[0]} {'stream ' * method.server_streaming}{ends[1]}"
    for name in types.keys() - (reachable(types, internal) - reachable(types, public)):
        yield from members(name, types[name])


def short(type_name):
    return type_name.removeprefix(".muster.v1.")


def named_types(outer, types):
    for descriptor in types:
        name = outer + descriptor.name
        yield name, descriptor
        if isinstance(descriptor, descriptor_pb2.DescriptorProto):
            yield from named_types(f"{name}.", [*descriptor.nested_type, *descriptor.enum_type])


def reachable(types, roots):
    found, pending = set(), list(roots)
    while pending:
        name = pending.pop()
        if name in types and name not in found:
            found.add(name)
            pending += [short(field.type_name) for field in getattr(types[name], "field", [])]
    return found


def members(name, descriptor):
    kinds = descriptor_pb2.FieldDescriptorProto
    for value in getattr(descriptor, "value", []):
        yield f"enum {name}.{value.name} = {value.number}"
    for field in getattr(descriptor, "field", []):
        kind = short(field.type_name) or kinds.Type.Name(field.type).removeprefix("TYPE_").lower()
        yield f"protobuf {name}.{field.name} = {field.number} {'repeated ' * (field.label == kinds.LABEL_REPEATED)}{kind}"


def hook_variables(source):
    """Reads the hook reference, which is generated from the tables that make the scripts' environment."""
    part = section = ""
    shared = []
    for line in (source / "docs/hooks/reference.md").read_text().splitlines():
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
    for module, names in CLIENT.items():
        path = source / f"client/src/{module}.rs"
        found = re.findall(r"^\s*pub (?:async )?(?:fn|struct|enum|mod) (\w+)", path.read_text() if path.exists() else "", re.MULTILINE)
        yield from (f"client {name}" for name in names if name in found)


def web(hosts):
    hosts.start_web()
    for route in re.findall(r"^\* (/version|/2\S*)$", hosts.run("muster-web", "--list-routes").stdout, re.MULTILINE):
        collection = route.removeprefix("/2/").split("/")[0]
        yield from methods(hosts, route, route.replace("*", NAMES.get(collection, "none"), 1).replace("*", "0"))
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
    headers = {"Authorization": "Basic " + base64.b64encode(b"admin:admin").decode(), "Content-Type": "application/json"}
    return hosts.request(method, path, headers)
