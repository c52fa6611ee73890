// The choices of a view are in the page's address, so that a link shows others the same.

// Browsers ignore changes of the address that come too fast, as during a drag. So after a burst, they wait for a pause.
const BURST = 20,
  WINDOW = 10_000,
  PAUSE = 400;
const AXES = ['by', 'log', 'smoothing'];
const view = new URLSearchParams(location.search);
let writes = [],
  due;

/** Returns a choice. Null if it has its default. */
export const readView = name => view.get(name);

/** Changes choices. Null or an empty text stands for the default. */
export function writeView(choices) {
  for (const [name, value] of Object.entries(choices)) {
    if (value === null || value === '') view.delete(name);
    else view.set(name, value);
  }
  clearTimeout(due);
  writes = writes.filter(time => time > performance.now() - WINDOW);
  if (writes.length < BURST) showView();
  else due = setTimeout(showView, PAUSE);
}

function showView() {
  writes.push(performance.now());
  history.replaceState(null, '', Object.assign(new URL(location.href), { search: view }));
}

/** Returns the address of another page with this page's choices for the curves. */
export function keepAxes(address) {
  const [path, query] = address.split('?'),
    own = (query?.split('&') ?? []).filter(part => !AXES.includes(part.split('=')[0]));
  const kept = AXES.filter(name => view.has(name)).map(name => `${name}=${encodeURIComponent(view.get(name))}`);
  return [path, [...own, ...kept].join('&')].filter(Boolean).join('?');
}
