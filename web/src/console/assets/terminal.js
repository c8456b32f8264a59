// Shows a guest's serial console with xterm.js: version 3 of Debian 12, or version 5 of Debian 13.

import { connect, element, library } from "./viewer.js";

/**
 * The part of its interface that is used. Version 3 has `on`, and version 5 `onData`.
 * @typedef {{
 *   open(parent: HTMLElement): void,
 *   focus(): void,
 *   write(text: string): void,
 *   resize(columns: number, rows: number): void,
 *   on(event: "data", listener: (text: string) => void): void,
 *   onData?(listener: (text: string) => void): void,
 * }} Terminal
 * @typedef {new (options: object) => Terminal} TerminalClass
 * @typedef {{ exports: unknown }} Module
 * @typedef {(module: Module, exports: unknown, require: (path: string) => unknown) => void} Factory
 */

/** Well below the server's limit on a message. */
const MESSAGE_BYTES = 4096;

const factories = /** @type {Record<string, Factory>} */ (await library("xterm.js"));
/** @type {Record<string, Module>} */
const modules = {};

/**
 * Evaluates a CommonJS module once, and returns its exports.
 * @param {string} name
 * @returns {unknown}
 */
function load(name) {
  if (!modules[name]) {
    const module = (modules[name] = { exports: {} });
    factories[name](module, module.exports, (path) => load(new URL(path, `file://${name}`).pathname));
  }
  return modules[name].exports;
}

const xterm = /** @type {TerminalClass & { Terminal?: TerminalClass }} */ (load("/xterm"));
const terminal = new (xterm.Terminal ?? xterm)({
  rendererType: "dom",
  scrollback: 5000,
  fontFamily: '"DejaVu Sans Mono", monospace',
  fontSize: 14,
});
terminal.open(element("viewer", HTMLElement));
/** @type {WebSocket | undefined} */
let current;

/** @param {string} text */
function send(text) {
  if (current?.readyState !== WebSocket.OPEN) return;
  const bytes = new TextEncoder().encode(text);
  for (let start = 0; start < bytes.length; start += MESSAGE_BYTES) {
    current.send(bytes.subarray(start, start + MESSAGE_BYTES));
  }
}

if (terminal.onData) terminal.onData(send);
else terminal.on("data", send);

connect((socket) => {
  current = socket;
  const decoder = new TextDecoder();
  socket.addEventListener("message", ({ data }) => terminal.write(decoder.decode(data, { stream: true })));
  terminal.focus();
});

const size = element("size", HTMLSelectElement);
size.addEventListener("change", () => {
  const [columns, rows] = size.value.split("x").map(Number);
  terminal.resize(columns, rows);
  element("stty", HTMLElement).textContent = `stty cols ${columns} rows ${rows}`;
  terminal.focus();
});
