// Asks for this page again while it is visible, and changes only what differs. So the focus,
// selected text and open dialogs stay as they are.

const page = () => document.getElementById("main");
const silent = document.getElementById("silent");

// Only nodes with the same key are updated from each other. So a link never changes its target,
// and the row of a link follows it when other rows appear.
function keyOf(node) {
  if (node.nodeType !== Node.ELEMENT_NODE) return node.nodeName;
  const link = node.localName === "tr" ? node.querySelector("a") : node;
  return [node.nodeName, node.id, node.getAttribute("class"), link?.getAttribute("href")].join();
}

function update(old, now) {
  if (old.nodeType !== Node.ELEMENT_NODE) {
    if (old.data !== now.data) old.data = now.data;
    return old;
  }
  for (const { name } of [...old.attributes]) {
    if (!now.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of now.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  updateChildren(old, now);
  return old;
}

function updateChildren(old, now) {
  const unused = Map.groupBy(old.childNodes, keyOf);
  const children = [...now.childNodes].map((node) => {
    const match = unused.get(keyOf(node))?.shift();
    return match ? update(match, node) : node;
  });
  [...unused.values()].flat().forEach((node) => node.remove());
  let next = old.firstChild;
  for (const node of children) {
    // Moving a node would take its focus away, so the other nodes are moved around it.
    if (node === next || node.contains(document.activeElement)) next = node.nextSibling;
    else old.insertBefore(node, next);
  }
}

async function refresh() {
  const reply = await fetch(location.href, { cache: "no-store" });
  if (reply.status === 403) return location.reload(); // shows why the session is over
  const now = new DOMParser().parseFromString(await reply.text(), "text/html");
  const main = now.getElementById("main");
  if (!main) throw new Error(reply.statusText);
  document.title = now.title;
  update(page(), main);
}

async function run() {
  if (page().dataset.refreshS !== "0" && !document.hidden) {
    await refresh().then(
      () => (silent.hidden = true),
      () => (silent.hidden = false),
    );
  }
  runLater();
}

function runLater() {
  const isIncomplete = document.querySelector(".asking"); // the cluster has not answered yet
  setTimeout(run, 1000 * (isIncomplete ? 0.2 : Number(page().dataset.refreshS) || 1));
}

runLater();
// The second request of a double click would be refused.
document.addEventListener("submit", (event) => {
  if (event.target.method === "post") event.submitter.disabled = true;
});
document.addEventListener("visibilitychange", () => document.hidden || refresh().catch(() => {}));
