// The form that uploads an image.
import { chooser, form, onSubmit, post } from "./transfer.js";

const name = /** @type {HTMLInputElement} */ (form.elements.namedItem("name"));
const digest = /** @type {HTMLInputElement} */ (form.elements.namedItem("sha256"));
const reason = /** @type {HTMLInputElement} */ (form.elements.namedItem("reason"));

chooser.addEventListener("change", () => {
  const stem = chooser.files?.[0]?.name.replace(/(\.[a-z][a-z0-9]*)+$/i, "") ?? "";
  // The default applies only until the user types a name.
  name.defaultValue = stem.replace(/[^\w.-]+/g, "-");
});

onSubmit("/console/images", async () => {
  await post({ name: name.value, check: "yes" });
  return JSON.parse(await post({ name: name.value, sha256: digest.value, reason: reason.value }, chooser.files?.[0]));
});
