// The page of a sweep. One text filter selects the trials that all charts and the table show.
import { listen, load, on } from './live.js';
import { short } from './draw.js';
import { Trials, TRIAL } from './trials.js';
import { parallel } from './parallel.js';
import { slices } from './slices.js';
import { history, learning } from './curves.js';
import { stepSlider } from './slider.js';
import { table } from './table.js';

const find = id => document.getElementById(id),
  here = location.pathname.replace(/\/$/, '');
const trials = new Trials(await load(`${here}/trials`));
const address = trial => `${here}/${trial}`,
  open = row => {
    location.href = address(trials.at(TRIAL, row));
  };

// Write the filter into the page's address, so that users can share it as a link.
const query = find('query'),
  shown = find('shown'),
  count = number => number.toLocaleString('en').replaceAll(',', '\u202f');
function choose() {
  const unknown = trials.choose(query.value),
    address = new URL(location.href);
  if (query.value.trim()) address.searchParams.set('q', query.value.trim());
  else address.searchParams.delete('q');
  window.history.replaceState(null, '', address);
  query.setAttribute('aria-invalid', unknown.length > 0);
  say(unknown);
}
function say(unknown = []) {
  shown.value = unknown.length
    ? `unknown filter: ${unknown[0]}`
    : trials.shown.length === trials.count
      ? `${count(trials.count)} trial${trials.count === 1 ? '' : 's'}`
      : `${count(trials.shown.length)} of ${count(trials.count)}`;
}
query.value = new URLSearchParams(location.search).get('q') ?? '';
query.oninput = choose;
find('filter').onsubmit = event => event.preventDefault();

/** Writes an axis range into the filter. */
function keep({ name, words }, from, to) {
  const plain = value => (value === null ? '' : short(value).replaceAll('−', '-'));
  const others = query.value.split(/\s+/).filter(word => word && !word.startsWith(`${name}:`));
  const only = words?.filter((_, i) => (from === null || i >= from) && (to === null || i <= to));
  const range =
    from === null && to === null
      ? []
      : [only?.length === 1 ? `${name}:${only[0]}` : `${name}:${plain(from)}..${plain(to)}`];
  query.value = [...others, ...range].join(' ');
  choose();
}

// Hide charts that would be empty. A chart that compares trials needs at least two trials, and the chart of settings also needs a searched setting.
const arrange = () => {
  find('charts').hidden = find('filter').hidden = trials.ranking.length === 0;
  find('history').closest('.card').hidden = trials.count < 2;
  find('parallel-card').hidden = trials.count < 2 || trials.axes.length === 0;
};
trials.addEventListener('shown', arrange);
arrange();
parallel(find('parallel'), trials, { keep, open });
slices(find('slices'), find('slices-card'), trials, { open });
history(find('history'), trials, { open });
const learn = learning(find('curves'), trials, { open, load: chosen => load(`${here}/curves?trials=${chosen}`) });
const compare = find('compare'),
  sweep = here.split('/').at(-1);
table(find('table'), trials, {
  address,
  chosen(ticked) {
    compare.hidden = ticked.length === 0;
    compare.textContent = ticked.length > 8 ? 'Compare the first 8' : `Compare ${ticked.length}`;
    compare.href = `compare?trials=${ticked.map(trial => `${sweep}/${trial}`)}`;
  },
});
choose();

// Show the pictures of all trials at the same step. They can be compared, because all of them use the same latent codes.
const showCards = stepSlider(),
  stepsByPicture = new Map();
async function loadSteps({ dataset: { trial, last } }) {
  // Unlike `load`, this doesn't retry, so a trial whose pictures can't be listed doesn't block the others.
  const answer = await fetch(`sweeps/${trial}/samples`);
  if (answer.ok) stepsByPicture.set(last, await answer.json());
}
async function pictures() {
  const listImages = () => [...document.querySelectorAll('.bests img')];
  const unknown = listImages().filter(image => !stepsByPicture.has(image.dataset.last));
  await Promise.allSettled(unknown.map(loadSteps));
  showCards(listImages().map(image => ({ image, steps: stepsByPicture.get(image.dataset.last) ?? [] })));
}

on('trials', ({ revision, rows }) => {
  trials.take(rows);
  trials.revision = revision;
  say();
  learn();
});
addEventListener('news', pictures);
listen(() => `${here}/live?after=${trials.revision}&metrics=${trials.metrics}`);
await Promise.all([learn(), pictures()]);
document.body.dataset.ready = '';
