// The choices of a view are in the page's address, so that a link shows others the same.

/** Returns a choice. Null if it has its default. */
export const readView = name => new URLSearchParams(location.search).get(name);

/** Changes choices. Null or an empty text stands for the default. */
export function writeView(choices) {
  const address = new URL(location.href);
  for (const [name, value] of Object.entries(choices)) {
    if (value === null || value === '') address.searchParams.delete(name);
    else address.searchParams.set(name, value);
  }
  history.replaceState(null, '', address);
}
