// Updates the content every two seconds. The server renders and escapes everything.
const interval = 2000;

// patch makes shown equal to fresh. It leaves the nodes alone that haven't changed, and so keeps a selection in them.
function patch(shown, fresh) {
  if (!shown.cloneNode().isEqualNode(fresh.cloneNode())) {
    shown.replaceWith(fresh);
  } else if (!shown.isEqualNode(fresh)) {
    const old = [...shown.childNodes], next = [...fresh.childNodes];
    next.forEach((node, i) => (i < old.length ? patch(old[i], node) : shown.append(node)));
    old.slice(next.length).forEach((node) => node.remove());
  }
}

// show patches the content. If that replaces the focused link, the link with the same target gets the focus.
function show(fresh) {
  const href = document.activeElement.getAttribute("href");
  const links = () => [...document.querySelectorAll("main a")].filter((a) => a.getAttribute("href") === href);
  const place = links().indexOf(document.activeElement);
  patch(document.querySelector("main"), fresh);
  if (place >= 0 && !links().includes(document.activeElement)) {
    (links()[place] ?? links().at(-1))?.focus({ preventScroll: true });
  }
}

async function update() {
  const offline = document.getElementById("offline"), paused = document.getElementById("paused");
  try {
    if (document.hidden) {
      paused.hidden = !offline.hidden;
    } else {
      const response = await fetch(location.href, { signal: AbortSignal.timeout(10000) });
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
  setTimeout(update, interval);
}

setTimeout(update, interval);
