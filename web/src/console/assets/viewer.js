// The connection and the status line that the screen and the terminal share.

/**
 * Returns an element that the page must have.
 * @template {HTMLElement} T
 * @param {string} id
 * @param {new () => T} type
 * @returns {T}
 */
export function element(id, type) {
  const found = document.getElementById(id);
  if (!(found instanceof type)) throw new Error(`the page has no #${id}`);
  return found;
}

/**
 * @param {string} text
 * @param {"more" | "error"} look
 */
export function report(text, look) {
  Object.assign(element("connection", HTMLElement), { textContent: text, className: look });
}

/**
 * Loads the default export of a library's module.
 * @param {string} path
 * @returns {Promise<unknown>}
 */
export async function library(path) {
  try {
    return (await import(`/console/vendor/${path}`)).default;
  } catch (error) {
    report(`Cannot load ${path}: ${error}`, "error");
    throw error;
  }
}

/**
 * Connects to the page's device, now and whenever the user asks for it.
 * @param {(socket: WebSocket) => void} attach
 */
export function connect(attach) {
  const button = element("reconnect", HTMLButtonElement);
  const open = () => {
    button.hidden = true;
    report("Connecting…", "more");
    const socket = new WebSocket(`wss://${location.host}${location.pathname}/socket`);
    socket.binaryType = "arraybuffer";
    socket.addEventListener("open", () => report("Connected", "more"));
    socket.addEventListener("close", ({ reason }) => {
      report(`Disconnected: ${reason || "the connection failed; if that persists, reload the page"}`, "error");
      button.hidden = false;
    });
    attach(socket);
  };
  button.addEventListener("click", open);
  open();
}
