// Updates the content every two seconds. The server renders and escapes everything.
const interval = 2000;

// A client takes up to two seconds to report a hold. When a name loses its age, quick updates cover that time, so that no interval adds to it.
// On a busy service that never ends, so a quick update rests nine times as long as the last one took, up to the usual interval.
const quickInterval = 500, quickUpdates = 5, restFactor = 9;
let quickUpdatesLeft = document.querySelector("[data-age=unknown]") ? quickUpdates : 0;

// byKey returns the children of a node by what identifies them across updates: their kind, ID, data-key or target, and then their order.
function byKey(parent) {
  const children = new Map(), counts = new Map();
  for (const node of parent.childNodes) {
    const key = [node.nodeName, ...["id", "data-key", "href"].map((name) => node.getAttribute?.(name))].join("\n");
    counts.set(key, (counts.get(key) ?? 0) + 1);
    children.set(key + counts.get(key), node);
  }
  return children;
}

// patch makes shown equal to fresh. It leaves the text alone that hasn't changed, and so keeps a selection in it. selected is the
// node in which the selection begins, or null.
function patch(shown, fresh, selected) {
  if (shown.isEqualNode(fresh)) {
    return;
  }
  shown.getAttributeNames().filter((name) => !fresh.hasAttribute(name)).forEach((name) => shown.removeAttribute(name));
  fresh.getAttributeNames().forEach((name) => shown.setAttribute(name, fresh.getAttribute(name)));
  const old = byKey(shown), next = [];
  for (const [key, node] of byKey(fresh)) {
    const kept = old.get(key);
    if (kept instanceof Element) {
      patch(kept, node, selected);
    }
    next.push(kept?.isEqualNode(node) || kept instanceof Element ? kept : node);
  }
  const wanted = new Set(next);
  old.forEach((node) => wanted.has(node) || node.remove());
  arrange(shown, next, selected);
}

// arrange makes nodes the children of parent, in their order. A node that is moved loses its selection, so the others move around that one.
function arrange(parent, nodes, selected) {
  let cursor = parent.firstChild;
  for (const node of nodes) {
    if (node === cursor || node.contains(selected)) {
      cursor = node.nextSibling;
    } else {
      parent.insertBefore(node, cursor);
    }
  }
}

// show patches the content. If that replaces the focused link, the link with the same target gets the focus.
function show(fresh) {
  const href = document.activeElement.getAttribute("href");
  const links = () => [...document.querySelectorAll("main a")].filter((a) => a.getAttribute("href") === href);
  const place = links().indexOf(document.activeElement);
  const aged = [...document.querySelectorAll("[data-age=known]")];
  patch(document.querySelector("main"), fresh, getSelection().anchorNode); // read once, because each read after a change forces a layout
  if (aged.some((element) => element.dataset.age === "unknown")) {
    quickUpdatesLeft = quickUpdates;
  }
  if (place >= 0 && !links().includes(document.activeElement)) {
    (links()[place] ?? links().at(-1))?.focus({ preventScroll: true });
  }
}

async function update() {
  const offline = document.getElementById("offline"), paused = document.getElementById("paused");
  const began = performance.now();
  const late = setTimeout(() => { [offline.hidden, paused.hidden] = [false, true]; }, 10000);
  try {
    if (document.hidden) {
      paused.hidden = !offline.hidden;
    } else {
      const response = await fetch(location.href, { signal: AbortSignal.timeout(30000) }); // several reads may wait for a frozen node
      const fresh = new DOMParser().parseFromString(await response.text(), "text/html").querySelector("main");
      offline.hidden = fresh !== null && !response.redirected; // otherwise a login or a proxy has answered
      paused.hidden = !offline.hidden || document.querySelector("main a:active") === null; // a link that moves loses its click
      if (offline.hidden && paused.hidden) {
        show(fresh);
      }
    }
  } catch {
    [offline.hidden, paused.hidden] = [false, true];
  }
  clearTimeout(late);
  scheduleUpdate(performance.now() - began);
}

// scheduleUpdate gets how long the last update took.
function scheduleUpdate(took) {
  const quick = Math.min(Math.max(quickInterval, restFactor * took), interval);
  setTimeout(update, quickUpdatesLeft-- > 0 ? quick : interval);
}

scheduleUpdate(0);

// Back and Forward may bring back the page as it was left, with the next filter in its box. If they load it again, autocomplete="off" applies.
addEventListener("pageshow", (event) => event.persisted && document.querySelector("form").reset());
