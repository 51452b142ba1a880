// Keeps an open page up to date, searches as the reader types, and copies commands. Without it, the page works by reloading.
"use strict";

document.documentElement.classList.add("js");

document.addEventListener("click", async (event) => {
  const button = event.target.closest("button.copy");
  if (!button) return;
  const code = button.parentElement.querySelector("code");
  try {
    await navigator.clipboard.writeText(code.textContent);
    button.textContent = "Copied";
  } catch {
    getSelection().selectAllChildren(code); // then the keyboard or the menu copies it
    button.textContent = "Selected";
  }
  setTimeout(() => { button.textContent = "Copy"; }, 2000);
});

// update makes an element equal to another one. It keeps the elements that are in both, with their
// focus, selection and open details.
function update(have, want) {
  for (const { name } of [...have.attributes]) {
    if (!want.hasAttribute(name) && name !== "open") have.removeAttribute(name);
  }
  for (const { name, value } of want.attributes) {
    if (name !== "open" && have.getAttribute(name) !== value) have.setAttribute(name, value);
  }
  updateChildren(have, want);
}

const keyOf = (node) => node.dataset?.key || node.id || node.getAttribute?.("aria-labelledby");

function updateChildren(have, want) {
  const wanted = new Set([...want.children].map(keyOf));
  const kept = new Map();
  for (const child of [...have.children]) {
    const key = keyOf(child);
    if (!key) continue;
    if (wanted.has(key)) kept.set(key, child);
    else child.remove();
  }
  let at = have.firstChild; // everything before it is done
  for (const next of [...want.childNodes]) {
    const key = keyOf(next);
    let same = key && kept.get(key);
    if (!key) {
      same = at;
      while (same && (keyOf(same) || same.nodeName !== next.nodeName)) same = same.nextSibling;
    }
    kept.delete(key); // another element with the same key is a new one
    if (!same) {
      have.insertBefore(document.adoptNode(next), at);
      continue;
    }
    if (same === at) at = at.nextSibling;
    else have.insertBefore(same, at);
    if (same.nodeType === Node.ELEMENT_NODE) update(same, next);
    else if (same.data !== next.data) same.data = next.data;
  }
  while (at) {
    const rest = at;
    at = at.nextSibling;
    rest.remove();
  }
}

// rememberSelection returns a function that selects the same text again. The browser drops a selection whose row
// is moved, which happens when a node gets or loses a fault.
function rememberSelection() {
  const selection = getSelection();
  const { anchorNode, anchorOffset, focusNode, focusOffset, isCollapsed } = selection;
  const exists = (node, offset) => node.isConnected && offset <= (node.length ?? node.childNodes.length);
  return () => {
    if (isCollapsed || (selection.anchorNode === anchorNode && selection.focusNode === focusNode)) return;
    if (exists(anchorNode, anchorOffset) && exists(focusNode, focusOffset)) {
      selection.setBaseAndExtent(anchorNode, anchorOffset, focusNode, focusOffset);
    }
  };
}

function show(html) {
  const live = document.getElementById("live");
  const next = new DOMParser().parseFromString(html, "text/html").getElementById("live");
  if (!next) return;
  if (next.dataset.version !== live.dataset.version) { // the node runs another version of keepone
    location.reload();
    return;
  }
  const focused = document.activeElement;
  const inside = live.contains(focused);
  const restoreSelection = rememberSelection();
  update(live, next);
  restoreSelection();
  if (inside && document.activeElement !== focused) {
    (focused.isConnected ? focused : live).focus({ preventScroll: true });
  }
}

// patch returns the lines of the next state. Each part is a new line, or the start and the number of lines
// that the last state has.
const patch = (lines, parts) => parts.flatMap((part) => typeof part === "string" ? part : lines.slice(part[0], part[0] + part[1]));

// moveOn opens the page of the first other node that answers. The pass is in the fragment, which no server
// gets and no log has.
async function moveOn(stillLost) {
  const pages = [...document.querySelectorAll("#peers a")].map((link) => link.href);
  const answers = (page) => fetch(page + "alive", { mode: "no-cors", cache: "no-store", signal: AbortSignal.timeout(3000) }).then(() => page);
  const page = await Promise.any(pages.map(answers)).catch(() => null);
  if (!stillLost()) return;
  if (page) location.assign(withPass(page, document.body.dataset.node));
  else offerPeers();
}

// offerPeers shows the links to the other nodes in the banner. A script can't tell a node that is off from a certificate that
// the browser does not trust, and only a person can accept one.
function offerPeers() {
  const note = document.getElementById("untrusted");
  const links = [...document.querySelectorAll("#peers a")].map((link) => Object.assign(document.createElement("a"), { href: link.href, text: link.text }));
  if (!note.hidden || links.length === 0) return;
  note.querySelector("span").replaceChildren(...links.flatMap((link, i) => i === 0 ? [link] : [" or ", link]));
  note.hidden = false;
}

const withPass = (page, from) => `${page}#${new URLSearchParams({ pass: document.getElementById("live").dataset.pass, from })}`;

document.addEventListener("click", (event) => {
  const link = event.target.closest("#peers a, #untrusted a");
  if (!link || event.ctrlKey || event.metaKey || event.shiftKey) return;
  event.preventDefault();
  location.assign(withPass(link.href, ""));
});

const logIn = (pass) => fetch("/login", { method: "POST", body: new URLSearchParams({ pass }), redirect: "manual" });

// arrive uses the pass of a page that has moved here, and says where it came from.
async function arrive() {
  const brought = new URLSearchParams(location.hash.slice(1));
  const pass = brought.get("pass"), from = brought.get("from"), note = document.getElementById("moved");
  if (!pass && !from) return;
  if (pass && !note) { // the login page
    const answer = await logIn(pass);
    history.replaceState(null, "", from ? `/#${new URLSearchParams({ from })}` : "/");
    if (answer.type === "opaqueredirect") location.reload();
    return;
  }
  history.replaceState(null, "", "/");
  // A login that this node has already joins the session of the pass, so that one logout ends both.
  if (pass && pass !== document.getElementById("live").dataset.pass) await logIn(pass);
  if (note && /^[\w.-]{1,63}$/.test(from)) {
    note.querySelector("b").textContent = from;
    note.hidden = false;
  }
}

// follow shows each state that the node sends, which it does every second. If the node is silent, the page
// turns grey, connects again, and then looks for another node.
function follow(path) {
  const silence = 4_000, shortBreak = 1_500, moveAfter = 8_000, maxPause = 15_000;
  const banner = document.getElementById("connection");
  let source, opened, lines = [], pause = 1_000, last = Date.now(), failed = false, moving = false;

  const alive = () => {
    last = Date.now();
    failed = false;
    pause = 1_000;
    banner.hidden = true;
    document.getElementById("untrusted").hidden = true;
    document.documentElement.classList.remove("stale");
    document.title = document.getElementById("live").dataset.title;
    document.getElementById("updates").textContent = "This page updates itself.";
  };

  const open = () => {
    source?.close();
    opened = Date.now();
    source = new EventSource(path + location.search);
    source.addEventListener("same", alive);
    source.addEventListener("live", (event) => {
      lines = event.data.split("\n");
      show(event.data);
      alive();
    });
    source.addEventListener("patch", (event) => {
      lines = patch(lines, JSON.parse(event.data));
      show(lines.join("\n"));
      alive();
    });
    source.addEventListener("error", () => {
      failed = true;
      source.close(); // check opens it again
    });
  };

  const check = () => {
    const now = Date.now(), age = now - last;
    if (age > (failed ? shortBreak : silence)) {
      if (banner.hidden) { // the words are read aloud once, the age is not
        banner.querySelector("time").textContent = new Date(last).toLocaleTimeString([], { hourCycle: "h23" });
        banner.hidden = false;
        document.documentElement.classList.add("stale");
        document.title = `No connection to ${document.body.dataset.node} - keepone`;
      }
      banner.querySelector(".age").textContent = `${Math.round(age / 1000)} s ago`;
    }
    const closed = source.readyState === EventSource.CLOSED;
    if (now - opened > (closed ? pause : moveAfter) && (closed || age > silence)) {
      pause = Math.min(2 * pause, maxPause);
      open();
    }
    // A phone that wakes up has an old page too, and its own node gets the first try.
    if (age > moveAfter && !moving && (now - woke > moveAfter)) {
      moving = true;
      moveOn(() => Date.now() - last > moveAfter).finally(() => setTimeout(() => { moving = false; }, 2_000));
    }
  };

  // The node selects the VMs, so a new search needs a new stream.
  let typing;
  const search = (event) => {
    const form = event.target.closest("#vm-filter");
    if (!form) return;
    event.preventDefault();
    const query = new URLSearchParams([...new FormData(form)].filter(([, value]) => value));
    history.replaceState(null, "", `/?${query}`);
    clearTimeout(typing);
    typing = setTimeout(open, 150);
  };
  document.addEventListener("input", search);
  document.addEventListener("submit", search);

  let woke = 0;
  open();
  const timer = setInterval(check, 500);
  document.addEventListener("visibilitychange", () => { woke = Date.now(); check(); });
  addEventListener("pagehide", () => { clearInterval(timer); source.close(); });
  addEventListener("pageshow", (event) => { if (event.persisted) location.reload(); });
}

arrive();
if (document.body.dataset.live) follow(document.body.dataset.live);
