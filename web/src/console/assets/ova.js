// The form that imports an OVA. It sends the descriptor and the disks of the archive.
import { members } from "./tar.js";
import { chooser, form, onSubmit, post } from "./transfer.js";

const TEXT_BYTES_MAX = 2 ** 21;

/** @param {string} why */
function refusal(why) {
  return new Error(`${form.dataset.failure}: ${why}`);
}

onSubmit("/console/instances", async () => {
  const entered = [...new FormData(form)].filter(([, value]) => typeof value === "string");
  const values = /** @type {Record<string, string>} */ (Object.fromEntries(entered));
  const files = await members(chooser.files?.[0] ?? new Blob(), refusal);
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
