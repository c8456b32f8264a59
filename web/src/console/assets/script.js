// Keeps a page as the server has it. Pages work without this, too: then they change when they are loaded again.
import "./lists.js";
import { patch } from "./patch.js";

const main = document.getElementById("main");
const trouble = document.getElementById("trouble");

// Puts a part of the page in the place of the one that is there, if it is another one. What was opened stays open.
function replace({ id, html }) {
  const part = document.getElementById(id);
  if (part) patch(part, html);
}

function say(text) {
  if (!trouble) return;
  trouble.textContent = text;
  trouble.hidden = !text;
}

// A window that nobody sees needs no news: browsers keep only a few connections to a server.
let news;
let alarm;
// The server says something every 5 s at least. A connection that broke without a word would look like a quiet one.
function expect() {
  clearTimeout(alarm);
  alarm = setTimeout(() => {
    say("Connection to the server lost. This page is out of date.");
    news?.close();
    news = undefined;
    follow();
  }, 20000);
}
function follow() {
  if (document.hidden) {
    clearTimeout(alarm);
    news?.close();
    news = undefined;
  } else if (!news) {
    expect();
    news = new EventSource(main.dataset.live);
    news.onmessage = (event) => {
      expect();
      const told = JSON.parse(event.data);
      if (told.id) replace(told);
      say(told.trouble ?? "");
    };
    news.onerror = () => {
      // It connects again by itself, but not after a refusal: nobody is logged in any more.
      if (news?.readyState !== EventSource.CLOSED) return;
      clearTimeout(alarm);
      say("This page is out of date. Reload it.");
    };
  }
}
if (main?.dataset.live) {
  document.addEventListener("visibilitychange", follow);
  follow();
}

// Says what is wrong with a form before it is sent.
for (const form of document.querySelectorAll("form[data-check]")) {
  let waiting;
  let latest = 0;
  form.addEventListener("input", () => {
    clearTimeout(waiting);
    const own = ++latest;
    waiting = setTimeout(async () => {
      const answer = await fetch(`${form.action}?preview=1&${new URLSearchParams(new FormData(form))}`);
      const page = new DOMParser().parseFromString(await answer.text(), "text/html");
      if (own !== latest) return;
      const checked = page.getElementById("preview");
      if (checked) document.getElementById("preview").replaceWith(document.adoptNode(checked));
    }, 300);
  });
}

// Sends each key to the guest as it is pressed, in order, those that are pressed meanwhile together.
const field = document.querySelector("input[data-keys]");
if (field) {
  const special = {
    Enter: "\r", Backspace: "\x7f", Escape: "\x1b", Delete: "\x1b[3~", Home: "\x1b[H", End: "\x1b[F",
    ArrowUp: "\x1b[A", ArrowDown: "\x1b[B", ArrowRight: "\x1b[C", ArrowLeft: "\x1b[D", PageUp: "\x1b[5~", PageDown: "\x1b[6~",
  };
  const hex = (text) => [...new TextEncoder().encode(text)].map((byte) => byte.toString(16).padStart(2, "0")).join("");
  let typed = "";
  let sending = false;
  async function send(keys) {
    typed += keys;
    if (sending) return;
    sending = true;
    while (typed) {
      const body = new URLSearchParams({ keys: typed });
      typed = "";
      const answer = await fetch(field.form.action, { method: "POST", body }).catch(() => undefined);
      if (!answer?.ok) say("Could not send your input to the guest.");
    }
    sending = false;
  }
  field.addEventListener("keydown", (event) => {
    const control = event.ctrlKey && !event.altKey && !event.metaKey && /^[a-z]$/i.test(event.key);
    const keys = control ? String.fromCharCode(event.key.toUpperCase().charCodeAt(0) - 64) : special[event.key];
    if (keys === undefined || (control && event.key === "v")) return;
    event.preventDefault();
    send(hex(keys));
  });
  field.addEventListener("paste", (event) => {
    event.preventDefault();
    send(hex(event.clipboardData.getData("text").replace(/\r?\n/g, "\r")));
  });
  // Letters, also those of a phone's keyboard.
  field.addEventListener("input", () => {
    send(hex(field.value));
    field.value = "";
  });
  // Who clicks on the screen wants to type there, or to copy.
  document.getElementById("screen")?.addEventListener("click", () => {
    if (getSelection().isCollapsed) field.focus();
  });
  field.form.addEventListener("submit", (event) => event.preventDefault());
  for (const button of field.form.querySelectorAll("button[data-key]")) {
    button.hidden = false;
    button.addEventListener("click", () => {
      send(button.dataset.key);
      field.focus();
    });
  }
}
