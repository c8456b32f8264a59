// Fuzzes the console's tar reader with mutations of archives that GNU tar has made.
//
//   node tests/js/fuzz-tar.js [SECONDS]
//
// Without a time it makes 5,000 attempts. MUSTER_SEED chooses them.
const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const fs = require("node:fs");
const os = require("node:os");
const path = require("node:path");

const FILES = { "a.ovf": Buffer.from("<Envelope/>"), "empty.mf": Buffer.alloc(0), "disk.raw": Buffer.alloc(1300, 0xa5) };
const BLOCK_BYTES = 512;
const seed = Number(process.env.MUSTER_SEED ?? 1) >>> 0;
let state = seed;

class Refusal extends Error {}

function below(limit) {
  state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
  return Math.floor((state / 2 ** 32) * limit);
}

function archives() {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), "muster-tar-"));
  for (const [name, content] of Object.entries(FILES)) fs.writeFileSync(path.join(directory, name), content);
  const pack = (...flags) => execFileSync("tar", ["-cb1", "--mtime=@0", ...flags, "-C", directory, ...Object.keys(FILES)]);
  const pax = "--pax-option=delete=atime,delete=ctime,exthdr.mtime=0,comment:=x";
  const made = [pack("--format=ustar"), pack("--format=gnu"), pack("--format=pax", pax)];
  fs.rmSync(directory, { recursive: true });
  return made;
}

// Overwrites a part of a block, and corrects its checksum so that the reader goes on to the other fields.
function forge(archive) {
  const block = archive.subarray(below(archive.length / BLOCK_BYTES) * BLOCK_BYTES).subarray(0, BLOCK_BYTES);
  const words = ["-1000\0", "77777777777", "\x80\xff\xff", "x", "L", "9 size=1\n", "9 path=\n", String.fromCharCode(below(256))];
  block.write(words[below(words.length)], [0, 124, 156, below(BLOCK_BYTES)][below(4)], "latin1");
  const sum = block.fill(" ", 148, 156).reduce((sum, byte) => sum + byte, 0);
  block.write(`${sum.toString(8).padStart(6, "0")}\0`, 148);
}

async function main() {
  const source = fs.readFileSync(path.join(__dirname, "../../web/src/console/assets/tar.js"), "base64");
  const { members } = await import(`data:text/javascript;base64,${source}`);
  const read = (bytes) =>
    members(new Blob([bytes]), (why) => new Refusal(why)).catch((error) => {
      assert.ok(error instanceof Refusal, error);
      return new Map();
    });
  const samples = archives();
  for (const sample of samples) assert.deepEqual([...(await read(sample)).keys()], Object.keys(FILES));
  const deadline = process.argv[2] && Date.now() + process.argv[2] * 1000;
  let attempts = 0;
  for (; deadline ? Date.now() < deadline : attempts < 5000; attempts += 1) {
    const sample = samples[below(samples.length)];
    // Damage outside of the contents, or a cut, must never change a file.
    const damaged = Buffer.from(sample);
    const at = below(damaged.length);
    const isContent = Object.values(FILES).some((it) => at >= sample.indexOf(it) && at < sample.indexOf(it) + it.length);
    if (!isContent) damaged[at] ^= 1 << below(8);
    for (const [name, content] of await read(damaged.subarray(0, below(2 * damaged.length)))) {
      assert.deepEqual(Buffer.from(await content.arrayBuffer()), FILES[name], `seed ${seed}, attempt ${attempts}: ${name}`);
    }
    const forged = Buffer.from(sample);
    for (let count = below(4); count >= 0; count -= 1) forge(forged);
    await read(forged);
  }
  console.log(`${attempts} attempts passed with seed ${seed}`);
}

main();
