// The form that imports an OVA. It finds the files in the tar archive, and sends the descriptor and the disks.
import { chooser, form, onSubmit, post } from "./transfer.js";

const BLOCK_BYTES = 512;
const MEMBERS_MAX = 1000;
const TEXT_BYTES_MAX = 2 ** 21;

/** @param {string} why */
function refusal(why) {
  return new Error(`${form.dataset.failure}: ${why}`);
}

/** @param {Uint8Array} bytes */
function text(bytes) {
  return new TextDecoder().decode(bytes).split("\0")[0];
}

/**
 * Reads the size in a header: octal digits, or base 256 from 8 GiB on.
 * @param {Uint8Array} header
 */
function sizeIn(header) {
  const field = header.subarray(124, 136);
  return field[0] === 0x80 ? field.subarray(1).reduce((sum, byte) => sum * 256 + byte, 0) : parseInt(text(field), 8);
}

/**
 * Lists the regular files of an archive by their base names.
 * @param {Blob} archive
 */
async function members(archive) {
  /** @type {Map<string, Blob>} */
  const found = new Map();
  // The records of a pax header, which apply to the next member.
  let extended = "";
  for (let offset = 0, count = 0; offset + BLOCK_BYTES <= archive.size; count += 1) {
    const header = new Uint8Array(await archive.slice(offset, offset + BLOCK_BYTES).arrayBuffer());
    if (header.every((byte) => byte === 0)) break;
    if (text(header.subarray(257, 262)) !== "ustar") throw refusal("it is not an uncompressed tar archive");
    const kind = text(header.subarray(156, 157));
    const size = Number(/^\d+ size=(\d+)$/m.exec(extended)?.[1] ?? sizeIn(header));
    const path = /^\d+ path=(.*)$/m.exec(extended)?.[1] ?? text(header.subarray(0, 100));
    const content = archive.slice(offset + BLOCK_BYTES, offset + BLOCK_BYTES + size);
    const name = path.slice(path.lastIndexOf("/") + 1);
    if (content.size !== size) throw refusal(`${name} is cut off: get a complete copy`);
    if (["S", "L"].includes(kind) || extended.includes(" GNU.sparse.") || count >= MEMBERS_MAX) {
      throw refusal("it has sparse files, very long names or too many files: use gnt import ovf");
    }
    // The tar of macOS adds a hidden file with the attributes of each member.
    if (["", "0"].includes(kind) && !name.startsWith(".")) {
      if (found.has(name)) throw refusal(`it has ${name} more than once`);
      found.set(name, content);
    }
    extended = kind === "x" ? await content.slice(0, TEXT_BYTES_MAX).text() : "";
    offset += BLOCK_BYTES * (1 + Math.ceil(size / BLOCK_BYTES));
  }
  return found;
}

onSubmit("/console/instances", async () => {
  const entered = [...new FormData(form)].filter(([, value]) => typeof value === "string");
  const values = /** @type {Record<string, string>} */ (Object.fromEntries(entered));
  const files = await members(chooser.files?.[0] ?? new Blob());
  const ending = (/** @type {string} */ extension) => [...files.keys()].filter((name) => name.toLowerCase().endsWith(extension));
  const descriptors = ending(".ovf");
  if (descriptors.length !== 1) throw refusal(`it has ${descriptors.length} .ovf files instead of one`);
  const manifest = ((await files.get(ending(".mf")[0])?.slice(0, TEXT_BYTES_MAX).text()) ?? "").split("\n");
  /**
   * @param {string} member
   * @param {Record<string, string>} more
   */
  async function send(member, more) {
    const lines = manifest.filter((line) => line.includes(`${member})`)).join("\n");
    return JSON.parse(await post({ ...values, ...more, member, manifest: lines }, files.get(member)));
  }
  const plan = await send(descriptors[0], { step: "plan" });
  const uploads = [];
  for (const { disk, name, bytes, limit } of plan.files) {
    const member = files.has(name) ? name : decodeURIComponent(name);
    const content = files.get(member);
    if (!content) throw refusal(`it lacks ${name}, the file of disk ${disk}`);
    const magic = await content.slice(0, 8).text();
    if (magic === "conectix") throw refusal(`${name} is a VHD disk: convert it with qemu-img convert -O qcow2`);
    // The node checks that a VMDK or qcow2 file is complete.
    const isChecked = /^(KDMV|QFI)/.test(magic) || manifest.some((line) => line.includes(`${member})`));
    if (content.size < bytes && !isChecked) throw refusal(`${name} has ${content.size} bytes, but the descriptor states ${bytes}`);
    const stored = await send(member, { step: "disk", disk, limit });
    uploads.push(stored.upload);
    plan.warnings.push(...stored.warnings);
  }
  const { job } = await send(descriptors[0], { step: "create", uploads: uploads.join(" ") });
  return { job, warnings: plan.warnings };
});
