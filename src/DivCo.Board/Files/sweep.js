// The page of a sweep. One text filter selects the trials that all charts and the table show.
import { listen, load, on } from './live.js';
import { HUES, precise, short } from './draw.js';
import { Trials, TRIAL, VALUE } from './trials.js';
import { parallel } from './parallel.js';
import { slices } from './slices.js';
import { history } from './best.js';
import { curves } from './curves.js';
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

// The charts of a search need a searched setting, two trials and a result.
const arrange = () => {
  find('filter').hidden = trials.count < 2;
  find('charts').hidden = trials.ranking.length === 0 || trials.count < 2 || trials.axes.length === 0;
  find('more-metrics').hidden = trials.hasAllMetrics;
};
trials.addEventListener('shown', arrange);
arrange();
parallel(find('parallel'), trials, { keep, open });
slices(find('slices'), find('slices-card'), trials, { open });
history(find('history'), trials, { open });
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

// The running and the best trials have colours. A trial keeps its colour for as long as it's one of them.
const MOST_CURVES = 200, // see CurveUpdates
  MOST_RUNNING_HUES = 4;
const idOf = row => `${sweep}/${trials.at(TRIAL, row)}`;
const charts = curves({
  light: id => trials.light(id ? trials.columns[TRIAL].indexOf(+id.split('/')[1]) : -1),
  choose(id) {
    location.href = `sweeps/${id}`;
  },
});
let hues = new Map();
function showCurves() {
  const byPlace = (a, b) => (trials.place[a] ?? trials.count) - (trials.place[b] ?? trials.count);
  const started = trials.shown.filter(row => trials.state(row) !== 'queued' || trials.step(row) > 0).sort(byPlace),
    running = started.filter(row => trials.state(row) === 'running');
  const rows = [...new Set([...running.slice(0, MOST_RUNNING_HUES), ...started])].slice(0, MOST_CURVES);
  const coloured = rows.slice(0, HUES.length).sort(byPlace);
  hues = new Map([...hues].filter(([row]) => coloured.includes(row)));
  const free = HUES.filter(hue => ![...hues.values()].includes(hue));
  for (const row of coloured.filter(row => !hues.has(row))) hues.set(row, free.shift());

  const describe = row => ({
    id: idOf(row),
    label: `trial ${trials.at(TRIAL, row)}`,
    hue: hues.get(row),
    value: trials.at(VALUE, row) == null ? '' : trials.formatValue(row),
    details: trials.axes
      .filter(axis => trials.at(axis.column, row) != null)
      .map(axis => `${axis.name}=${trials.text(axis.column, trials.at(axis.column, row), precise)}`)
      .join(' '),
  });
  const grey = rows.slice(HUES.length),
    rest =
      started.length > rows.length ? `; to see the other ${count(started.length - rows.length)}, filter above` : '';
  return charts.show([...coloured, ...grey].map(describe), grey.length ? `${grey.length} more in grey${rest}` : '');
}
trials.addEventListener('shown', showCurves);
trials.addEventListener('lit', () => charts.light(trials.lit < 0 ? null : idOf(trials.lit)));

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
});
addEventListener('news', pictures);
const drawn = showCurves(),
  columns = new URLSearchParams(trials.metrics.map(name => ['column', name]));
listen(() => `${here}/live?after=${trials.revision}&${columns}&${charts.query()}`);
await Promise.all([drawn, pictures()]);
document.body.dataset.ready = '';
