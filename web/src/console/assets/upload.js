// Sends the file of the upload form as the body of one request. Unlike fetch, XMLHttpRequest reports its progress.

const form = /** @type {HTMLFormElement} */ (document.getElementById("upload"));
const fields = /** @type {HTMLFieldSetElement} */ (form.querySelector("fieldset"));
const chooser = /** @type {HTMLInputElement} */ (form.elements.namedItem("file"));
const name = /** @type {HTMLInputElement} */ (form.elements.namedItem("name"));
const digest = /** @type {HTMLInputElement} */ (form.elements.namedItem("sha256"));
const cancel = /** @type {HTMLButtonElement} */ (document.getElementById("cancel"));
const bar = /** @type {HTMLProgressElement} */ (form.querySelector("progress"));
const status = /** @type {HTMLElement} */ (form.querySelector("[role=status]"));

/** @param {ProgressEvent} event */
function showProgress({ loaded, total }) {
  if (loaded < total) {
    bar.value = loaded / total;
    status.textContent = `Sent ${Math.floor(loaded / 2 ** 20)} of ${Math.ceil(total / 2 ** 20)} MiB`;
  } else {
    bar.removeAttribute("value");
    status.textContent = "Checking the file…";
    // From here on, the job may already exist.
    cancel.hidden = true;
  }
}

/**
 * Posts a request, and returns the text of a successful response.
 * @param {Record<string, string>} values
 * @param {File} [file]
 * @returns {Promise<string>}
 */
function post(values, file) {
  return new Promise((resolve, reject) => {
    const request = new XMLHttpRequest();
    request.open("POST", `${form.action}?${new URLSearchParams(values)}`);
    request.upload.onprogress = showProgress;
    request.onabort = () => reject(new Error("The upload was canceled."));
    request.onerror = () => reject(new Error("The connection broke. Unless the image is listed, upload it again."));
    request.onload = () => {
      if (request.status === 200) return resolve(request.responseText);
      const page = new DOMParser().parseFromString(request.responseText, "text/html");
      reject(new Error(`Cannot add the image: ${page.querySelector("main p")?.textContent ?? `HTTP status ${request.status}`}`));
    };
    cancel.onclick = () => request.abort();
    request.send(file);
  });
}

/** @param {boolean} isBusy */
function setBusy(isBusy) {
  fields.disabled = isBusy;
  bar.hidden = cancel.hidden = !isBusy;
  bar.value = 0;
  status.textContent = status.className = "";
  window.onbeforeunload = isBusy ? (event) => event.preventDefault() : null;
}

/** @param {{job: number, warnings: string[]}} result */
function finish({ job, warnings }) {
  const href = `/console/jobs/${job}`;
  if (warnings.length === 0) return location.assign(href);
  const link = Object.assign(document.createElement("a"), { href, textContent: `job ${job}` });
  status.className = "notice";
  status.replaceChildren(`The file was uploaded, but ${warnings.join("; ")}. See `, link, ".");
}

chooser.addEventListener("change", () => {
  const stem = chooser.files?.[0]?.name.replace(/(\.[a-z][a-z0-9]*)+$/i, "") ?? "";
  // The default applies only until the user types a name.
  name.defaultValue = stem.replace(/[^\w.-]+/g, "-");
});

form.addEventListener("submit", async (event) => {
  event.preventDefault();
  setBusy(true);
  try {
    await post({ name: name.value, check: "yes" });
    const result = await post({ name: name.value, sha256: digest.value }, chooser.files?.[0]);
    setBusy(false);
    finish(JSON.parse(result));
  } catch (error) {
    setBusy(false);
    status.className = "error";
    status.textContent = error instanceof Error ? error.message : String(error);
  }
});

setBusy(false);
export {};
