"""Compares uploads to a remote with plain restic on the same images."""

UPLOAD = "gnt backup upload --remote vault"
EXPORT = "gnt backup export -n node3 --incremental"
RESTIC = "restic --password-file vault.key --cache-dir cache -r plain"
CLONES = 10


def scramble(bench, name, offset_mib, mib):
    bench.run(f"dd if=/dev/urandom of={bench.disk(name)} bs=1M seek={offset_mib} count={mib} conv=notrunc")


def measure(bench):
    def both(step, names):
        bench.run(" && ".join(f"{EXPORT} {it}" for it in names))
        ours = bench.measure("remote", step, " && ".join(f"{UPLOAD} {it}" for it in names), "vault")
        line = f"{RESTIC} backup {' '.join(str(bench.disk(it)) for it in names)}"
        plain = bench.measure("restic", step, line, "plain")
        space = bench.stored("vault") / bench.stored("plain")
        print(f"{step}: CPU {ours['cpu'] / plain['cpu']:.3f}, total space {space:.3f} of restic's")

    mib = bench.make_image(1500)
    print(bench.run("restic version"))
    with bench.cluster():
        bench.run(f"gnt backup remote add --new-key vault.key vault {bench.work}/vault && {RESTIC} init")
        bench.run("gnt os add img src.raw")
        guest = f"-t file -n node2 -s {mib}M -m 64 --no-nics -H accel=tcg -o img --no-cloud-init --no-start"
        bench.run(f"gnt instance add {guest} a && gnt os remove img")
        both("first upload", ["a"])
        scramble(bench, "a", mib // 3, mib // 100)
        both("1 % changed", ["a"])
        for number in range(1, CLONES):
            bench.run("gnt instance clone --no-start a b")
            scramble(bench, "b", number * mib // CLONES, mib // 100)
            both(f"clone {number + 1}", ["b"])
            bench.run("gnt backup remove --all b && gnt instance remove -f b")
        line = "gnt backup import -t file -n node2 --remote vault --src-dir a -o none --no-start b"
        bench.measure("remote", "download", line)
        bench.same(bench.disk("a"), bench.disk("b"))
