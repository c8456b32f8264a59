// Finds the files of a tar archive without reading their contents.

const BLOCK_BYTES = 512;
const MEMBERS_MAX = 1000;
const PAX_BYTES_MAX = 2 ** 21;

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
 * Checks a header's checksum, which is the sum of its bytes with spaces in place of that field.
 * @param {Uint8Array} header
 */
function isIntact(header) {
  const sum = header.slice().fill(0x20, 148, 156).reduce((sum, byte) => sum + byte, 0);
  return sum === parseInt(text(header.subarray(148, 156)), 8);
}

/**
 * Lists the regular files of an archive by their base names.
 * @param {Blob} archive
 * @param {(why: string) => Error} refusal
 */
export async function members(archive, refusal) {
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
    if (!isIntact(header) || !(size >= 0)) throw refusal(`its header at byte ${offset} is damaged`);
    const name = path.slice(path.lastIndexOf("/") + 1);
    if (offset + BLOCK_BYTES + size > archive.size) throw refusal(`${name} is cut off: get a complete copy`);
    const content = archive.slice(offset + BLOCK_BYTES, offset + BLOCK_BYTES + size);
    if (["S", "L"].includes(kind) || extended.includes(" GNU.sparse.") || count >= MEMBERS_MAX) {
      throw refusal("it has sparse files, very long names or too many files: use gnt import ovf");
    }
    // The tar of macOS adds a hidden file with the attributes of each member.
    if (["", "0"].includes(kind) && !name.startsWith(".")) {
      if (found.has(name)) throw refusal(`it has ${name} more than once`);
      found.set(name, content);
    }
    extended = kind === "x" ? await content.slice(0, PAX_BYTES_MAX).text() : "";
    offset += BLOCK_BYTES * (1 + Math.ceil(size / BLOCK_BYTES));
  }
  return found;
}
