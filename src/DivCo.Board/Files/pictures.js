// Pictures and other files. Scripts fetch them, because the browser's own requests have no session.
import { element } from './draw.js';
import { request } from './session.js';

const MOST_KEPT = 64;
const sources = new Map();

/** Returns the address of a trial's picture, or of a part such as '/thumbnail'. Document.razor explains the version. */
export function locatePicture(trial, step, part = '') {
  return `sweeps/${trial}/samples/${step}${part}?of=${document.getElementById('main').dataset.version}`;
}

/** Returns the source for an image. Null if there is no such picture. */
async function fetchSource(address) {
  const answer = await request(address).catch(() => null);
  if (!answer?.ok) sources.delete(address); // the next call tries again
  return answer?.status === 200 ? URL.createObjectURL(await answer.blob()) : null;
}

function forgetOldest() {
  const [address, loading] = sources.entries().next().value;
  sources.delete(address);
  loading.then(source => source && URL.revokeObjectURL(source));
}

/** Shows the picture at an address in an image. */
export async function showPicture(image, address) {
  if (image.dataset.address === address && image.src) return;
  image.dataset.address = address;
  if (!sources.has(address)) sources.set(address, fetchSource(address));
  const source = await sources.get(address);
  if (sources.size > MOST_KEPT) forgetOldest();
  if (image.dataset.address !== address) return;
  if (source) image.src = source;
  else image.removeAttribute('src');
}

/** Saves an answer as the file that it names. */
export async function save(answer) {
  const [, name] = /filename="?([^";]+)/.exec(answer.headers.get('Content-Disposition'));
  element('a', { href: URL.createObjectURL(await answer.blob()), download: name }).click();
}
