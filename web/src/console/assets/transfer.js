// Sends a file of an upload form as the body of one request. Unlike fetch, XMLHttpRequest reports its progress.

export const form = /** @type {HTMLFormElement} */ (document.getElementById("upload"));
const fields = /** @type {HTMLFieldSetElement} */ (form.querySelector("fieldset"));
export const chooser = /** @type {HTMLInputElement} */ (form.elements.namedItem("file"));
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
 * @param {Blob} [file]
 * @returns {Promise<string>}
 */
export function post(values, file) {
  return new Promise((resolve, reject) => {
    const request = new XMLHttpRequest();
    request.open("POST", `${form.action}?${new URLSearchParams(values)}`);
    request.upload.onprogress = showProgress;
    request.onabort = () => reject(new Error("The upload was canceled."));
    request.onerror = () => reject(new Error("The connection broke. Unless a job was started, upload the file again."));
    request.onload = () => {
      if (request.status === 200) return resolve(request.responseText);
      const page = new DOMParser().parseFromString(request.responseText, "text/html");
      reject(new Error(`${form.dataset.failure}: ${page.querySelector("main p")?.textContent ?? `HTTP status ${request.status}`}`));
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

/**
 * Runs `work` when the form is submitted, and then shows its job above a list.
 * @param {string} list
 * @param {() => Promise<{job: number, warnings: string[]}>} work
 */
export function onSubmit(list, work) {
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    // The work reads the fields before they are disabled.
    const working = work();
    setBusy(true);
    try {
      const { job, warnings } = await working;
      setBusy(false);
      const href = `${list}?submitted=${job}`;
      if (warnings.length === 0) return location.assign(href);
      const link = Object.assign(document.createElement("a"), { href, textContent: `job ${job}` });
      status.className = "notice";
      status.replaceChildren(`The file was uploaded, but ${warnings.join("; ")}. See `, link, ".");
    } catch (error) {
      setBusy(false);
      status.className = "error";
      status.textContent = error instanceof Error ? error.message : String(error);
    }
  });
  setBusy(false);
}
