// Shows a guest's screen with noVNC.

import { connect, element, library } from "./viewer.js";

/**
 * The part of noVNC's interface that is used.
 * @typedef {EventTarget & {
 *   scaleViewport: boolean,
 *   background: string,
 *   focus(): void,
 *   sendCtrlAltDel(): void,
 *   sendKey(keysym: number, code: string | null, down?: boolean): void,
 * }} Rfb
 */

const SHIFT = 0xffe1;
const ENTER = 0xff0d;
/** The characters that need Shift on a US keyboard. */
const SHIFTED = /[A-Z~!@#$%^&*()_+{}|:"<>?]/;
/** An emulated keyboard drops keys that come faster than the guest reads them. */
const KEY_PAUSE_MS = 30;

const RFB = /** @type {new (parent: Element, socket: WebSocket) => Rfb} */ (await library("novnc/core/rfb.js"));
const viewer = element("viewer", HTMLElement);
const text = element("text", HTMLInputElement);
/** @type {Rfb | undefined} */
let rfb;

connect((socket) => {
  const session = new RFB(viewer, socket);
  session.scaleViewport = true;
  session.background = "none";
  session.addEventListener("connect", () => {
    rfb = session;
    session.focus();
  });
  session.addEventListener("disconnect", () => (rfb = undefined));
});

element("reset", HTMLButtonElement).addEventListener("click", () => rfb?.sendCtrlAltDel());
element("fullscreen", HTMLButtonElement).addEventListener("click", async () => {
  await viewer.requestFullscreen();
  rfb?.focus();
});
// For pasting, and for phones, which show no keyboard for a canvas.
element("typing", HTMLFormElement).addEventListener("submit", async (event) => {
  event.preventDefault();
  if (text.readOnly) return;
  text.readOnly = true;
  while (rfb && text.value) {
    const isShifted = SHIFTED.test(text.value[0]);
    if (isShifted) rfb.sendKey(SHIFT, null, true);
    rfb.sendKey(text.value.charCodeAt(0), null);
    if (isShifted) rfb.sendKey(SHIFT, null, false);
    text.value = text.value.slice(1);
    await new Promise((resolve) => setTimeout(resolve, KEY_PAUSE_MS));
  }
  rfb?.sendKey(ENTER, null);
  text.readOnly = false;
});
