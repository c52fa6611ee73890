// The browser's session. Its secret is in the storage of this origin, which pages on other ports can't read, and goes with each request.

// Behind a proxy, several dashboards may share an origin.
const KEY = `session ${document.baseURI}`,
  PATIENCE = 150_000;
let isLeaving = false;

/** Fetches an address with the session. With a `form`, posts it. */
export function request(address, { form, accept = '*/*', signal = AbortSignal.timeout(PATIENCE) } = {}) {
  return fetch(address, {
    method: form ? 'POST' : 'GET',
    body: form && new URLSearchParams(form),
    headers: { Accept: accept, 'Divco-Session': localStorage.getItem(KEY) ?? 'none' },
    signal,
  });
}

/** Returns the reason in the page with which the server has refused a request. */
export async function readRefusal(answer) {
  const page = new DOMParser().parseFromString(await answer.text(), 'text/html');
  if (page.querySelector('.login')) return 'Your session has ended. Log in again.';
  return page.querySelector('.message p')?.textContent ?? `The request failed with the status ${answer.status}.`;
}

export const keepSession = secret => localStorage.setItem(KEY, secret);

/** Removes all data from the page, and shows the login page in its place. */
export function leave() {
  if (isLeaving) return;
  isLeaving = true;
  document.getElementById('main').replaceChildren();
  location.reload();
}

export async function logOut() {
  // Forget the secret first, so that it's gone even if the server doesn't answer.
  const ending = request('logout', { form: {}, signal: AbortSignal.timeout(5000) });
  localStorage.removeItem(KEY);
  await Promise.allSettled([ending]);
  leave();
}

// Other tabs, and pages that the browser has kept for its back button, must follow a logout.
addEventListener('storage', event => {
  if (event.key === KEY && event.newValue === null) leave();
});
addEventListener('pageshow', event => {
  if (event.persisted && localStorage.getItem(KEY) === null) leave();
});
