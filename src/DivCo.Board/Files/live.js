// Live updates from the server: parts of the page that have changed, and data for its charts.
const connection = document.getElementById('connection');

/**
 * Changes a node to match another and touches only the differences, so that focus, scroll position, selection and open menus stay.
 * Elements with data-keep are filled by scripts and keep their content.
 */
export function morph(node, next) {
  if (node.nodeType !== next.nodeType || node.nodeName !== next.nodeName || node.id !== next.id) {
    node.replaceWith(next);
    return;
  }
  if (node.nodeType !== Node.ELEMENT_NODE) {
    if (node.data !== next.data) node.data = next.data;
    return;
  }
  for (const { name, value } of [...next.attributes])
    if (node.getAttribute(name) !== value) node.setAttribute(name, value);
  for (const { name } of [...node.attributes]) if (!next.hasAttribute(name)) node.removeAttribute(name);
  if ('keep' in node.dataset) return;
  const [old, now] = [[...node.childNodes], [...next.childNodes]];
  now.forEach((child, i) => (old[i] ? morph(old[i], child) : node.append(child)));
  old.slice(now.length).forEach(child => child.remove());
}

const hearers = {
  html({ place, html }) {
    const old = document.getElementById(place),
      next = old.cloneNode(false);
    next.innerHTML = html;
    morph(old, next);
    dispatchEvent(new Event('news'));
  },
  trouble(reason) {
    say(`no updates: ${reason}`, true);
  },
  left() {
    location.reload();
  },
  ended() {
    lack = 'the server has stopped; its terminal shows how to start it again';
  },
  alive() {},
};

/** Registers the handler for an event's data. */
export function on(event, hear) {
  hearers[event] = hear;
}

function say(text, lost = false) {
  connection.textContent = text;
  connection.className = lost ? 'lost' : 'live';
}

// A proxy can keep a stream open although the server behind it is gone. After 30 s without an event, the page opens a new stream.
const SILENCE = 30_000,
  PAUSE = 2_000,
  SOON = 500,
  LACK = 'no connection';
let failures = 0,
  lack = LACK,
  leaveStream = () => {};

const pause = time => new Promise(over => setTimeout(over, time));

/** Fetches JSON data. Retries while the cluster doesn't respond, and shows that to the user. */
export async function load(address) {
  for (;;) {
    const answer = await fetch(address).catch(() => null);
    if (answer?.ok) return answer.json();
    if (answer?.status === 401) location.reload();
    say('the cluster is not responding; retrying', true);
    await pause(PAUSE);
  }
}

/** Opens the event stream again, because its address has changed. */
export const reconnect = () => leaveStream();

/** Listens to the event stream at an address while the page is visible. Call it when the page is ready for updates. */
export async function listen(address = () => document.body.dataset.live) {
  while (address()) {
    if (document.hidden) await new Promise(seen => document.addEventListener('visibilitychange', seen, { once: true }));
    else await connect(isTurn => hear(address(), isTurn));
    // Proxies close streams now and then, and gateways restart. Show a message only if the next attempt fails too.
    if (failures > 1) say(`${lack}; retrying`, true);
    await pause(failures === 1 ? SOON * Math.random() : PAUSE);
  }
}

// Without TLS, a browser opens at most six connections to a server, for all its tabs and windows together. So only three pages keep their stream open.
// The other pages take turns: one of them connects, gets the latest updates and disconnects, then the next one connects.
// With TLS, all streams share one connection, so there is no such limit.
const HELD = 3;

async function connect(use) {
  if (location.protocol === 'https:' || !navigator.locks) return use(false);
  for (let place = 0; place < HELD; place++) {
    if (
      await navigator.locks.request(
        `news ${place}`,
        { ifAvailable: true },
        async lock => lock && (await use(false), true),
      )
    )
      return;
  }
  await navigator.locks.request('news in turn', () => use(true));
}

/** @param isTurn True to disconnect after all current updates have arrived. */
async function hear(address, isTurn) {
  const source = new EventSource(address);
  let watch;
  await new Promise(leave => {
    const wait = () => {
      clearTimeout(watch);
      watch = setTimeout(leave, SILENCE);
    };
    wait();
    leaveStream = leave;
    document.addEventListener('visibilitychange', leave, { once: true });
    source.onerror = () => {
      failures++;
      leave();
    };
    for (const [event, hearer] of Object.entries(hearers)) {
      source.addEventListener(event, news => {
        wait();
        failures = 0;
        if (event === 'html') {
          say('live');
          lack = LACK;
        }
        hearer(news.data ? JSON.parse(news.data) : undefined);
        if (isTurn && event === 'alive') leave();
      });
    }
  });
  clearTimeout(watch);
  source.close();
}
