// Pictures and other files. Scripts fetch them, because the browser's own requests have no session.
import { element } from './draw.js';
import { request } from './session.js';

const MOST_KEPT = 64,
  RETRY = 2_000;
const sources = new Map();

/** Returns the address of a trial's picture, or of a part such as '/thumbnail'. Document.razor explains the version. */
export function locatePicture(trial, step, part = '') {
  return `sweeps/${trial}/samples/${step}${part}?of=${document.getElementById('main').dataset.version}`;
}

/** Returns the source for an image. Null if there is no such picture, and undefined if it can't be loaded now. */
async function fetchSource(address) {
  const answer = await request(address).catch(() => null);
  const picture = answer?.status === 200 && (await answer.blob().catch(() => null));
  if (picture) return URL.createObjectURL(picture);
  if (answer?.status !== 204) sources.delete(address); // the next call tries again
  return [204, 401, 403, 404].includes(answer?.status) ? null : undefined;
}

function forgetOldest() {
  const [address, loading] = sources.entries().next().value;
  sources.delete(address);
  loading.then(source => source && URL.revokeObjectURL(source));
}

/** Shows the picture at an address in an image. The style sheet hides the old one meanwhile, because its label has already changed. */
export async function showPicture(image, address) {
  if (image.dataset.address === address && image.src) return;
  image.dataset.address = address;
  image.ariaBusy = 'true';
  if (!sources.has(address)) sources.set(address, fetchSource(address));
  const source = await sources.get(address);
  if (sources.size > MOST_KEPT) forgetOldest();
  if (image.dataset.address !== address) return;
  image.ariaBusy = null;
  if (source) image.src = source;
  else image.removeAttribute('src');
  if (source === undefined)
    setTimeout(() => image.isConnected && image.dataset.address === address && showPicture(image, address), RETRY);
}

/** Saves an answer as the file that it names. */
export async function save(answer) {
  const [, name] = /filename="?([^";]+)/.exec(answer.headers.get('Content-Disposition'));
  element('a', { href: URL.createObjectURL(await answer.blob()), download: name }).click();
}
