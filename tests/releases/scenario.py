"""The cluster that is recorded: one of every kind of record, and a job of nearly every operation.

Every line must work with the previous release and with this build. tests/it/upgrade relies on the names.
"""

import base64
import hmac
import json
import re
import shlex
import shutil
import socket
import time

from hosts import UUID, wait_for

OPERATIONS = """
cluster modify --hook-warn-limit 2m --allow-command /bin/true --allow-file /etc/motd
cluster rename -f released
cluster add-tags prod gone
cluster remove-tags gone
group add first
group rename first rack2
group modify --alloc-policy last_resort rack2
group assign-nodes rack2 node3
group add-tags rack2 upstairs
group add spare
group remove spare
network add --network 192.0.2.0/24 --gateway 192.0.2.1 --tags office lan
network modify --add-reserved-ips 192.0.2.9 lan
network connect --nic-parameters mode=bridged,link=br0 lan default rack2
network add --network 198.51.100.0/24 spare
network connect --nic-parameters mode=bridged,link=br1 spare default
network disconnect spare default
network remove spare
node add-tags node2 ssd
instance add -t file -n node2 -s 2M -o marker --network lan --ip pool --tags www web1
instance add -t mirror -n node1:node2 -s 2M --swap-size 1M -o marker db1
instance add -t diskless -n node3 -o none --no-start old1
instance rename old1 idle1
instance modify -m 256M -p 2 idle1
instance add-tags db1 sql
instance reboot web1
instance shutdown web1 db1
instance grow-disk web1 sda 1M
instance reinstall -f web1
instance move -f -n node1 web1
instance move -f -n node2 web1
instance remove-mirror --disk sda --disk-id 1 db1
instance add-mirror --disk sda -n node2 db1
instance replace-disks -n node3 db1
instance start web1 db1
instance failover -f db1
node evacuate -f --primary-only --ignore-unmovable node3
backup export -n node3 web1
backup import -t file -n node3 --src-node node3 --src-dir EXPORT copy1
instance remove -f copy1
cluster client-cert sign --role operator --out clients ci
cluster client-cert sign --role reader --out revoked gone
cluster client-cert revoke gone
cluster renew-certs node2
node modify --drained yes node3
node modify --drained no node3
hooks policy set instance-add-pre.d on_error=continue
cluster modify --hooks-version 2
cluster verify
instance add --dry-run -t diskless -n node1 -o none dry1
cluster modify --hooks-version 1
"""

PARAMETERS_AND_DEVICES = """
cluster modify -H kvm:disk_discard=ignore -B auto_balance=false -D drbd:resync-rate=1024 --specs-cpu-count max=64
group modify --specs-disk-count max=8 rack2
os modify -H kvm:kernel_args=quiet marker
instance add -t file -n node1 --disk 0:size=1M --disk 1:size=1M,name=data --net 0:name=front --net 1 -B memory=64 -o none multi1
instance modify --disk add:size=1M --net front:remove -H cpu_type=qemu64 multi1
instance modify -t drbd -n node2 multi1
instance add -t diskless -n node1 --no-nics -o none --no-start once1
instance start -B vcpus=2 once1
instance add -t diskless -n node1 -o none --no-start offline1
instance modify --offline offline1
"""

# `write INSTANCE TEXT` puts the text at the start of the first disk.
STORAGE_AND_AUTOMATION = """
storage add nas sharedfile dir={pool}
storage add vg lvm vg=absent -g rack2 --no-check
instance modify --cloud-init web1
os add cloud cloud.raw
instance add -t sharedfile --pool nas -n node2 -s 2M -o cloud --tags saved data1
write data1 first
instance snapshot create data1 first
backup export -n node1 --incremental data1
write data1 second
backup export -n node1 --incremental --keep 5 data1
backup schedule add -n node1 --tags saved --at {in_twelve_hours} --keep-daily 3 nightly
backup schedule modify --parallel 1 nightly
write data1 third
backup export -n node1 --schedule nightly data1
backup verify data1
instance snapshot create data1 spare
instance shutdown data1
instance snapshot rollback -f data1 spare
instance snapshot remove data1 spare
instance start data1
instance snapshot create multi1 mirrored
instance add -t file -n node2 -s 1M -o marker --no-start former1
backup export -n node1 --incremental former1
instance rename former1 renamed1
instance add -t file -n node2 -s 1M -o marker --no-start gone1
backup export -n node1 --incremental gone1
instance remove -f gone1
node maintenance on --keep-instances node3
node maintenance off node3
filter add --priority 1 --action REJECT --predicates '[["opcode", ["=", "instance_name", "filtered1"]]]'
filter add --priority 2 --action PAUSE --predicates '[["reason", ["=", "reason", "paused"]]]'
hooks sync
hooks policy set instance-shutdown-pre.d defer=on defer_interval=1d defer_deadline=30d
hooks policy set instance-start-post.d redeliver=on
cluster watcher info
"""

# `> FILE` keeps the output, and `tpm INSTANCE TEXT` puts the text at the start of a TPM's state.
TEAMS_AND_REMOTES = """
project add shop --quota instances=3,memory=8G --networks lan
user add alice --groups shoppers --password-stdin
user add robot --no-password
user add former --no-password
grant add --group shoppers --project shop --role operator
grant add --user robot --role reader
grant add --user former --role admin
token add alice laptop --expires 30d > clients/alice.token
token add robot metrics > clients/robot.token
token add robot old > revoked/robot.token
token remove robot old
token add former ci > revoked/former.token
user modify former --disable
cluster client-cert sign --role operator --project shop --out clients shop
instance add -t sharedfile --pool nas -n node2 -s 2M -o cloud --project shop -H tpm=true --no-start shop1
instance modify --notes kept shop1
backup remote add -n node1 --new-key vault.key --keep-last 3 vault {pool}/vault
write shop1 first
tpm shop1 sealed
backup export -n node1 --remote vault shop1
write shop1 second
backup export -n node1 --remote vault shop1
backup schedule add -n node1 --tags offsite --at {in_twelve_hours} --remote vault --drill-every 7d weekly
backup remote check vault
backup remote prune vault
backup remote save-config vault
backup remote backups vault
backup status
cluster notify add webhook tickets --url http://{network}.1:5090/token-in-the-path --secret-file secret --projects shop
cluster notify add mail ops --server {network}.1:5091 --user muster --password-file secret --from a@example.org --to b@example.org
cluster notify add heartbeat alive --url http://{network}.1:5090/alive --interval 1h
cluster silence add --code ENODEN1 --for 30d --reason recorded
cluster audit
"""

FIREWALL_IMAGES_AND_BATCHES = """
firewall add www --rule 'in tcp/80,443 from any' --rule 'out any to any'
firewall add sql --rule 'in tcp/5432 from group:www'
firewall modify --add-rule 'in tcp/22 from 198.51.100.0/24' sql
firewall add shop.own --rule 'in icmp from any'
firewall add spare
firewall remove spare
network add --network 203.0.113.0/24 dmz
network connect --nic-parameters mode=bridged,link=br2 dmz default
network modify --security-groups www dmz
instance add -t file -n node1 -s 1M -o marker --network dmz --ip pool --tags batched --no-start front1
instance add -t file -n node1 -s 1M -o marker --network lan --ip pool --tags batched --no-start back1
instance modify --net 0:security_groups=sql back1
project modify shop --allow drills,images --quota images=10M
os add --project shop shop.appliance appliance.raw
os capture back1 golden
backup schedule add -n node1 --tags batched --at {in_twelve_hours} --remote vault together
cluster watcher pause 1h
backup export -n node1 --schedule together front1
backup export -n node1 --schedule together back1
cluster watcher continue
"""

# The sister cluster runs QEMU, and uploads the source of a standby instance.
SISTER = """
cluster modify --accel tcg
cluster watcher pause 1d
instance add -t file -n node1 -s 1M -m 32M --no-nics -o marker --no-start far1
backup remote add -n node1 --new-key {key} afar {pool}/afar
backup export -n node1 --remote afar far1
"""

STANDBY = """
backup remote add -n node1 --key-file afar.key afar {pool}/afar
cluster watcher pause 1h
backup standby follow --every 1d -B vcpus=2 afar
backup standby update -n node2 far1
cluster watcher continue
backup promote --all --dry-run
"""

LISTS = ["node list", "node pending", "instance list", "backup list", "job list", "group list", "network list", "os list", "os diagnose"]
LISTS += ["hooks list", "hooks history", "hooks diff", "hooks policy list", "cluster client-cert list"]
REPORTS = ["cluster info", "cluster getmaster", "cluster list-tags", "cluster search-tags .", "node info", "instance info", "group info"]
REPORTS += ["network info", "os info", "node list-tags node2", "instance list-tags db1", "group list-tags rack2", "network list-tags lan"]
LISTS += ["storage list", "instance snapshot list", "backup schedule list", "backup schedule status", "filter list"]
REPORTS += ["storage info nas", "os info cloud"]
LISTS += ["project list", "user list", "grant list", "token list", "backup remote list", "cluster notify list"]
LISTS += ["cluster silence list", "firewall list", "backup standby list"]
REPORTS += ["project info shop", "backup remote backups vault --instance shop1", "backup remote backups vault --instance back1"]
REPORTS += ["firewall info", "firewall explain front1 back1 tcp/5432", "os info shop.appliance"]


def fields(hosts, command):
    """Returns the fields of a list, which the refusal of an unknown one names."""
    refusal = hosts.run("gnt", *command.split(), "-o", "no_such_field").stderr
    return re.search(r"Known fields: ([\w./, -]+)", refusal).group(1).split(", ")


def build(hosts, sister):
    write_site(hosts)
    initialise(hosts, "--hypervisor fake dev", [2, 3, 4])
    hosts.gnt("node add node2")
    hosts.gnt("node add node3")
    change_masters(hosts)
    hosts.gnt("hooks sync")
    for line in OPERATIONS.strip().splitlines():
        hosts.gnt(line.replace("EXPORT", hosts.gnt("backup list -o uuid")[0]["uuid"]) if "EXPORT" in line else line)
    play(hosts, PARAMETERS_AND_DEVICES)
    add_storage_and_automation(hosts)
    add_teams_and_remotes(hosts)
    add_firewall_images_and_batches(hosts)
    add_second_factor(hosts)
    add_standby_instance(hosts, sister)
    fail(hosts)
    hosts.gnt("node token create")
    hosts.gnt("job archive 1 2 3 4")
    hosts.gnt("cluster backup backup.db")
    for line in ["job wait 5", "job watch 5", "job autoarchive 100d", "cluster queue drain", "cluster queue undrain", "cluster queue info"]:
        hosts.gnt(line)
    for line in ["cluster command -n node1 /bin/true", "hooks lint hooks-source", "hooks init --dir examples", "hooks explain instance shutdown web1"]:
        hosts.gnt(line)


def initialise(hosts, arguments, joining):
    for number in [1, *joining]:
        hosts.start("noded", number)
    hosts.start("masterd", 1)
    # Its socket exists before it serves, and `gnt` exits with 3 until then.
    wait_for("the master serves", lambda: hosts.run("gnt", "node", "list").returncode != 3)
    hosts.gnt(f"cluster init {arguments}")
    for number in joining:
        token = hosts.gnt("node token create")["token"]
        hosts.run("muster-noded", "join", "--config", hosts.node(number) / "noded.toml", "--token-file", "-", stdin=token).check_returncode()


def add_storage_and_automation(hosts):
    pool = hosts.directory / "pool"
    pool.mkdir()
    hosts.pool_link.unlink(missing_ok=True)
    hosts.pool_link.symlink_to(pool)
    hosts.write("cloud.raw", "cloud image".ljust(4096, "\0"))
    hosts.script("hooks-source/instance-shutdown-pre.d/10-window", '[ ! -e "$GANETI_DATA_DIR/../closed" ] || { echo "not now"; exit 75; }')
    hosts.script("hooks-source/instance-start-post.d/90-note", 'echo "$GANETI_INSTANCE_NAME" >>"$GANETI_DATA_DIR/../started"')
    play(hosts, STORAGE_AND_AUTOMATION)


def add_teams_and_remotes(hosts):
    hosts.write("secret", "the secret of the recorded targets\n")
    play(hosts, TEAMS_AND_REMOTES)


def add_firewall_images_and_batches(hosts):
    hosts.write("appliance.raw", "image of the shop".ljust(4096, "\0"))
    play(hosts, FIREWALL_IMAGES_AND_BATCHES)

    def uploaded():
        return {task["instance"] for task in hosts.gnt("backup status") if task["task"] == "upload" and task["status"] == "ok"}

    wait_for("the batch is uploaded", lambda: uploaded() >= {"front1", "back1"})


def add_second_factor(hosts):
    """Sets up carol's factor, and uses the first recovery code. clients/carol.factor has the key and the codes."""

    def log_in(code_for):
        headers = {"Content-Type": "application/x-www-form-urlencoded", "Sec-Fetch-Site": "same-origin"}
        challenge = hosts.request("POST", "/console/login", headers, "name=carol&password=carol")[1]
        ticket = re.search(r'name="ticket" value="([^"]+)', challenge)[1]
        status, page = hosts.request("POST", "/console/login", headers, f"ticket={ticket}&code={code_for(challenge)}")
        if status not in [200, 303]:
            raise RuntimeError(f"login of carol: status {status}\n{page}")
        return challenge + page

    def key_in(page):
        return re.search(r'id="key">([^<]+)', page)[1]

    hosts.gnt("user add carol --password-stdin", stdin="carol\n")
    play(hosts, "grant add --user carol --role reader\nuser policy --second-factor required\nuser modify robot --second-factor optional")
    hosts.start_web()
    pages = log_in(lambda challenge: one_time_code(key_in(challenge)))
    recovery_codes = re.search(r'id="codes">([^<]+)', pages)[1].split()
    log_in(lambda _: recovery_codes[0])
    hosts.stop("web")
    hosts.write("clients/carol.factor", "\n".join([key_in(pages), *recovery_codes, ""]))


def one_time_code(key):
    """Computes the present code by RFC 6238."""
    mac = hmac.digest(base64.b32decode(key + "=" * (-len(key) % 8)), (int(time.time()) // 30).to_bytes(8, "big"), "sha1")
    return f"{int.from_bytes(mac[mac[-1] & 15 :][:4], 'big') % 2**31 % 10**6:06}"


def add_standby_instance(hosts, sister):
    """Follows far1 of the sister cluster. pool/afar.next is the remote after a second upload, which the standby has not seen."""
    write_site(sister)
    initialise(sister, "--hypervisor qemu sister", [2])
    sister.gnt("node add node2")
    play(sister, SISTER.format(key=hosts.directory / "afar.key", pool=hosts.pool_link))
    remote = hosts.directory / "pool/afar"
    shutil.copytree(remote, remote.with_suffix(".first"))
    with volume_file(sister, "far1").open("r+") as disk:
        disk.write("second".ljust(16))
    play(sister, "backup export -n node1 --remote afar far1\nbackup remote remove -f afar")
    remote.rename(remote.with_suffix(".next"))
    remote.with_suffix(".first").rename(remote)
    play(hosts, STANDBY)


def volume_file(hosts, instance):
    volume = hosts.gnt(f"instance list -o disk.volumes {instance}")[0]["disk.volumes"][0]
    return next((hosts.node(1) / "storage").glob(f"{volume}*"))


def save_bitmap(sister):
    """Leaves lag1 stopped, with one chunk that it wrote at 2 MiB while its secondary was down."""

    def info():
        return sister.run("gnt", "instance", "info", "lag1").stdout

    sister.gnt("instance add -t mirror -n node1:node2 -s 4M -m 32M --no-nics -o marker -B on_failure=none lag1")
    wait_for("the mirror is in sync", lambda: "consistent (in sync)" in info())
    sister.stop(("noded", 2))
    sister.kill_qemu(2)
    uuid = sister.gnt("instance list -o uuid lag1")[0]["uuid"]
    with socket.socket(socket.AF_UNIX) as monitor:
        monitor.connect(str(sister.node(1) / f"run/{uuid}.o"))
        answers = (answer for answer in map(json.loads, monitor.makefile()) if "id" in answer)

        def execute(command, arguments):
            monitor.sendall(json.dumps({"execute": command, "arguments": arguments, "id": 1}).encode())
            return next(answers)["return"]

        execute("qmp_capabilities", {})
        device = execute("query-block", {})[0]["qdev"]
        execute("human-monitor-command", {"command-line": f'qemu-io -d {device} "write -q -P 7 2M 4k"'})
    wait_for("the replica is stale", lambda: "stale" in info())
    sister.gnt("instance shutdown --timeout 0 lag1")


def play(hosts, lines):
    in_twelve_hours = time.strftime("%H:%M", time.gmtime(time.time() + 12 * 3600))
    for line in lines.format(pool=hosts.pool_link, network=hosts.network, in_twelve_hours=in_twelve_hours).strip().splitlines():
        if line.startswith(("write ", "tpm ")):
            verb, instance, text = line.split()
            if verb == "tpm":
                volume = re.search(UUID, hosts.run("gnt", "instance", "info", instance).stdout.split("TPM state")[1])[0]
            else:
                volume = hosts.gnt(f"instance list -o disk.volumes {instance}")[0]["disk.volumes"][0]
            with next(hosts.pool_link.glob(f"{volume}*")).open("r+") as disk:
                disk.write(text.ljust(16))
        elif line.startswith(("filter ", "cluster notify add")):
            hosts.run("gnt", *shlex.split(line)).check_returncode()
        elif " > " in line:
            command, file = line.split(" > ")
            hosts.write(file, hosts.gnt(command)["secret"])
        else:
            hosts.gnt(line, stdin="the password of alice\n" * ("--password-stdin" in line))


def write_site(hosts):
    hosts.write("root/etc/os-release", 'ID=debian\nVERSION_ID="12"\n')
    hosts.write("root/proc/cpuinfo", "processor\t: 0\nmodel name\t: Example CPU\n")
    hosts.write("root/proc/meminfo", "MemTotal: 8388608 kB\n")
    hosts.script("hooks-source/instance-add-pre.d/10-names", '[ "$GANETI_INSTANCE_NAME" != denied1 ] || { echo "not this name"; exit 1; }')
    hosts.script("hooks-source/instance-add-post.d/90-note", 'echo "added $GANETI_INSTANCE_NAME"')
    for number in [1, 2, 3, 4]:
        hosts.write(f"node{number}/os/marker/ganeti_api_version", "20\n")
        hosts.script(f"node{number}/os/marker/create", 'printf "disk of %s" "$INSTANCE_NAME" | dd of="$DISK_0_PATH" conv=notrunc status=none')
        for name in ["import", "export", "rename"]:
            hosts.script(f"node{number}/os/marker/{name}", "exit 0")
    for name in ["clients", "revoked"]:
        (hosts.directory / name).mkdir()


def change_masters(hosts):
    """Makes node2 the master and node1 again, so that node2 keeps whatever a former master keeps."""
    for number in [2, 3]:
        hosts.start("masterd", number)
        hosts.gnt(f"node modify --master-candidate yes node{number}")
    hosts.gnt("cluster master-failover -f", node=2)
    wait_for("node1 knows the master", lambda: hosts.run("gnt", "node", "list").returncode == 0)
    hosts.gnt("cluster master-failover -f")


def fail(hosts):
    """Leaves a denied job, a failed undo that was repaired, one that was not, and a cleanup that keeps failing."""
    hosts.gnt("instance add -t diskless -n node2 -o none denied1", code=1)
    faults = '[guest_start]\nfail = "no memory"\n[disk_remove]\nfail = "device busy"\n'
    hosts.write("node1/state/node/faults.toml", faults)
    job = hosts.gnt("instance add -t file -n node1 -s 1M -o none repaired1", code=1)
    (hosts.node(1) / "state/node/faults.toml").unlink()
    hosts.gnt(f"job repair {job['id']}")
    hosts.gnt("instance add -t file -n node3 -s 1M -o none --no-start removed1")
    hosts.write("node3/state/node/faults.toml", faults)
    hosts.gnt("instance add -t file -n node3 -s 1M -o none broken1", code=1)
    hosts.run("gnt", "instance", "remove", "-f", "removed1")
    # 0.4.0 has no trash, and refuses this.
    hosts.run("gnt", "trash", "purge", "-f", "gone1", "removed1")
    hosts.gnt("cluster verify", code=1)


def listings(hosts):
    """Returns what each listing prints, with all of its fields."""
    hosts.gnt("node list --live")
    last_job = max(job["id"] for job in hosts.gnt("job list -o id"))
    commands = [f"{command} -o {','.join(fields(hosts, command))}" for command in LISTS]
    commands += REPORTS
    commands += [f"job info {job}" for job in range(1, last_job + 1)]
    return {command: hosts.gnt(command) for command in commands}


def listings_of_sister(sister):
    return {command: sister.gnt(command) for command in ["instance info", "backup list"]}


def leave_jobs_waiting(hosts):
    """Leaves a post run that node3 has missed, a deferred job, a job that a filter holds, and a backup in mid-copy."""
    hosts.stop(("noded", 3))
    (hosts.node(3) / "state/started").unlink(missing_ok=True)
    hosts.gnt("instance start db1")
    wait_for("node3 has a backlog", lambda: hosts.gnt("node list -o hook_backlog node3")[0]["hook_backlog"] == 1)
    hosts.write("node1/state/closed", "")
    deferred = hosts.gnt("instance shutdown --submit --reason deferred once1")["id"]
    wait_for("the job is deferred", lambda: "not now" in hosts.run("gnt", "job", "list", str(deferred)).stdout)
    hosts.gnt("cluster add-tags --submit --reason paused unpaused")
    hosts.write("node1/state/node/faults.toml", "[read_image]\ndelay_ms = 600000\n")
    backup = hosts.gnt("backup export --submit --reason unfinished -n node2 --incremental multi1")["id"]
    wait_for("the backup copies", lambda: "back up disk" in str(hosts.gnt(f"job info {backup}")["log"]))


def leave_jobs_unfinished(hosts):
    """Leaves a job in a step, and one that waits in a paused queue."""
    leave_jobs_waiting(hosts)
    hosts.write("node2/state/node/faults.toml", "[guest_reboot]\ndelay_ms = 600000\n")
    job = hosts.gnt("instance reboot --submit --reason unfinished web1")["id"]
    journal = hosts.node(2) / "state/node/calls/node/journal"
    wait_for("the reboot has reached its node", lambda: f" record {job}-" in journal.read_text())
    (hosts.node(2) / "state/node/faults.toml").unlink()
    hosts.gnt("cluster queue pause")
    hosts.gnt("cluster add-tags --submit --reason unfinished waited")
