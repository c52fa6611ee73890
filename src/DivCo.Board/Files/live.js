// Live updates from the server: the page as it is now, and data for its charts. Live.cs describes the events.
import { element } from './draw.js';
import { morphPage, parsePage } from './morph.js';
import { leave, request } from './session.js';

const connection = document.getElementById('connection'),
  main = document.getElementById('main');

// The server reports once a second. A proxy can keep a stream open although the server behind it is gone, so the page opens a new one after a while.
const QUIET = 8_000,
  SILENCE = 30_000,
  PAUSE = 2_000,
  SOON = 500;
let failures = 0,
  hasEnded = false,
  isReplaced = false,
  quiet,
  stream = new AbortController();

const handlers = {
  page(html) {
    const page = parsePage(html);
    isReplaced = page.getElementById('main').dataset.subject !== main.dataset.subject;
    if (isReplaced) {
      withdraw('Another sweep has taken this id, or the sweep has got another goal.');
      stream.abort();
      return;
    }
    morphPage(page);
    dispatchEvent(new Event('update'));
  },
  alive() {
    hasEnded = false;
    say('live');
  },
  trouble: reason => say(`no updates: ${reason}`, true),
  gone: withdraw,
  ended() {
    hasEnded = true;
    say('the server has stopped; its terminal shows how to start it again', true);
  },
};

/** Registers the handler for an event's data. */
export function on(event, handle) {
  handlers[event] = handle;
}

/** Calls a function now, and after each change of the page. Returns the result of the first call. */
export function onUpdate(update) {
  addEventListener('update', () => update());
  return update();
}

/** Shows the state of the connection. It's only "live" for as long as that is repeated. */
export function say(text, isLost = false) {
  if (connection.textContent !== text) connection.textContent = text;
  connection.className = text && (isLost ? 'lost' : 'live');
  clearTimeout(quiet);
  if (text && !isLost) quiet = setTimeout(say, QUIET, 'no answer from the server; the page may be out of date', true);
}

/** Hides the page behind a message. The next update of the same page brings it back. */
function withdraw(reason) {
  say('');
  if (main.hidden && !isReplaced) return;
  main.querySelector('dialog[open]')?.close();
  main.hidden = true;
  document.getElementById('withdrawn')?.remove();
  const link = element('a', { href: isReplaced ? location.href : '.' }, isReplaced ? 'Open it' : 'All sweeps');
  main.after(element('div', { id: 'withdrawn', className: 'message', role: 'alert' }, element('p', {}, reason), link));
}

const pause = time => new Promise(over => setTimeout(over, time));

/** Fetches JSON data. Retries while the cluster doesn't respond, and shows that to the user. */
export async function load(address) {
  for (;;) {
    const answer = await request(address).catch(() => null),
      data = answer?.ok && (await answer.json().catch(() => null));
    if (data) return data;
    if (answer?.status === 401) leave();
    if (!hasEnded) say('the cluster is not responding; retrying', true);
    await pause(PAUSE);
  }
}

/** Opens the event stream again, because its query has changed. */
export const reconnect = () => stream.abort();

/** Listens to the page's event stream while the page is visible. Call it when the page is ready for updates. */
export async function listen(query = () => '') {
  while (!isReplaced) {
    if (document.hidden) {
      if (!hasEnded) say('');
      await new Promise(seen => document.addEventListener('visibilitychange', seen, { once: true }));
    }
    await connect(isTurn => receive(`${location.pathname}?${location.search.slice(1)}&${query()}`, isTurn));
    // Proxies close streams now and then, and gateways restart. Show a message only if the next attempt fails too.
    if (failures > 1 && !hasEnded) say('no connection; retrying', true);
    await pause(failures === 1 ? SOON * Math.random() : PAUSE);
  }
}
document.addEventListener('visibilitychange', () => document.hidden && reconnect());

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
async function receive(address, isTurn) {
  stream = new AbortController();
  let watch = setTimeout(reconnect, SILENCE);
  for await (const [event, data] of readEvents(address, stream.signal)) {
    if (stream.signal.aborted) break;
    clearTimeout(watch);
    watch = setTimeout(reconnect, SILENCE);
    failures = 0;
    handlers[event](data);
    if (isTurn && ['alive', 'trouble', 'gone'].includes(event)) reconnect();
  }
  clearTimeout(watch);
  if (!stream.signal.aborted) failures++;
}

/** Yields server-sent events until the stream ends or breaks. EventSource can't send the session's header. */
async function* readEvents(address, signal) {
  const answer = await request(address, { accept: 'text/event-stream', signal }).catch(() => null);
  if (answer?.status === 401) leave();
  if (answer?.headers.get('Content-Type') !== 'text/event-stream') return;
  const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = ''; ;) {
    const { value } = await reader.read().catch(() => ({}));
    if (value === undefined) return;
    const events = (rest + value).split('\n\n');
    rest = events.pop();
    for (const event of events) {
      const [, name, data] = /^event: (\w+)\ndata: (.*)$/s.exec(event);
      yield [name, JSON.parse(data)];
    }
  }
}
