// The page of a sweep. One text filter selects the trials that all charts, the table and the CSV file have.
import { keepAxes, readView, writeView } from './address.js';
import { history } from './best.js';
import { curves } from './curves.js';
import { assignHues, HUES } from './draw.js';
import { writeRange } from './filter.js';
import { formatCount } from './format.js';
import { listen, load, on, onUpdate } from './live.js';
import { parallel } from './parallel.js';
import { save } from './pictures.js';
import { readRefusal, request } from './session.js';
import { slices } from './slices.js';
import { stepSlider } from './slider.js';
import { table } from './table.js';
import { Trials } from './trials.js';

const MOST_CURVES = 200, // see CurveUpdates
  MOST_RUNNING_HUES = 4;
const find = id => document.getElementById(id),
  sweep = location.pathname.replace(/\/$/, '').split('/').at(-1);
const pictured = onUpdate(stepSlider());
const trials = new Trials(await load(`sweeps/${sweep}/trials`));
const idOf = trial => `${sweep}/${trial.index}`,
  address = trial => `sweeps/${idOf(trial)}`,
  open = trial => location.assign(keepAxes(address(trial)));

const query = find('query');
function choose() {
  writeView({ q: query.value.trim() });
  trials.choose(query.value);
}

/** Writes an axis range into the filter. */
function keep(axis, from, to) {
  const others = trials.terms.filter(term => term.column !== axis).map(term => term.text);
  query.value = [...others, ...writeRange(axis, from, to)].join(' ');
  choose();
}

function describeFilter() {
  const unknown = trials.terms.find(term => !term.holds),
    [shown, all] = [trials.shown.length, trials.all.length];
  query.ariaInvalid = String(!!unknown);
  if (unknown) return `unknown filter: ${unknown.text}`;
  return shown === all ? `${formatCount(all)} trials` : `${formatCount(shown)} of ${formatCount(all)}`;
}

function arrange() {
  const isSearch = trials.all.length > 1;
  find('shown').value = describeFilter();
  find('filter').hidden = !isSearch && !query.value;
  // The charts of a search need a searched setting and a result.
  find('charts').hidden = !isSearch || trials.places.size === 0 || trials.axes.length === 0;
  find('best-metrics').hidden = !trials.all.some(trial => trial.resultStep !== null && trial.resultStep < trial.step);
  find('more-metrics').hidden = !trials.hasMoreMetrics;
}

/** The colours of the trials in the legend, by their numbers. */
let legendHues = new Map(),
  compared = [];

function offerComparison(ticked) {
  compared = ticked;
  const compare = find('compare'),
    numbers = ticked.slice(0, HUES.length),
    ids = numbers.map(index => `${sweep}/${index}`);
  // Two trials may have asked for the same colour. The comparison then needs to know who has got which.
  const hues = assignHues(
      numbers,
      numbers.map(number => legendHues.get(number)),
    ),
    colours = String(hues) === String(assignHues(numbers)) ? '' : `&hues=${hues}`;
  compare.hidden = ids.length === 0;
  compare.textContent = `Compare ${ticked.length > ids.length ? 'the first ' : ''}${ids.length}`;
  compare.href = `compare?trials=${ids}${colours}`;
}

async function saveCsv() {
  const form = { trials: trials.shown.map(trial => trial.index).join(' ') },
    answer = await request(`sweeps/${sweep}/trials.csv`, { form }).catch(() => null);
  if (answer?.ok) await save(answer);
  else alert(answer ? await readRefusal(answer) : 'The server is not responding. Try again in a moment.');
}

const charts = curves({
  hasLegend: true,
  light: id => trials.light(id ? trials.find(+id.split('/')[1]) : null),
  choose: id => location.assign(keepAxes(`sweeps/${id}`)),
});

function describeCurve(trial, hue) {
  const settings = trials.axes.filter(axis => axis.read(trial) !== null);
  return {
    id: idOf(trial),
    label: `trial ${trial.index}`,
    hue,
    failure: trial.failure,
    tags: [...(trials.isBest(trial) ? ['best'] : []), ...trial.tags].join(', '),
    value: trial.value === null ? '' : trials.goal.format(trial),
    step: trial.value === null ? null : trial.resultStep,
    details: settings.map(axis => `${axis.name}=${axis.format(trial)}`).join(' '),
  };
}

function describeGrey(grey, leftOut) {
  const failed = grey.filter(trial => trial.failure).length,
    failures = failed ? `, of which ${failed} went wrong (×)` : '',
    rest = leftOut ? `; to see the other ${formatCount(leftOut)}, filter above` : '';
  return grey.length ? `${grey.length} more in grey${failures}${rest}` : '';
}

/** The running and the best trials have colours. */
function showCurves() {
  const placeOf = trial => trials.places.get(trial) ?? trials.all.length,
    byPlace = (a, b) => placeOf(a) - placeOf(b);
  const started = trials.shown.filter(trial => trial.state !== 'queued' || trial.step > 0).sort(byPlace),
    running = started.filter(trial => trial.state === 'running');
  const drawn = [...new Set([...running.slice(0, MOST_RUNNING_HUES), ...started])].slice(0, MOST_CURVES);
  const coloured = drawn.slice(0, HUES.length).sort(byPlace),
    grey = drawn.slice(HUES.length);
  const numbers = coloured.map(trial => trial.index).sort((a, b) => a - b),
    hues = assignHues(numbers);
  legendHues = new Map(numbers.map((number, i) => [number, hues[i]]));
  offerComparison(compared);
  const lines = [...coloured, ...grey].map(trial => describeCurve(trial, legendHues.get(trial.index)));
  return charts.show(lines, describeGrey(grey, started.length - drawn.length));
}

query.value = readView('q') ?? '';
query.oninput = choose;
find('filter').onsubmit = event => event.preventDefault();
find('csv').onclick = saveCsv;
trials.addEventListener('shown', arrange);
parallel(find('parallel'), trials, { keep, open });
slices(find('slices'), find('slices-card'), trials, { open });
history(find('history'), trials, { open });
table(find('table'), trials, { address, notify: offerComparison, compare: () => find('compare').click() });
trials.choose(query.value);
trials.addEventListener('shown', showCurves);
trials.addEventListener('lit', () => charts.light(trials.lit && idOf(trials.lit)));

on('trials', data => data.fields.index.length && trials.take(data));
const drawn = showCurves();
listen(() => `after=${trials.revision}&${charts.query()}`);
await Promise.all([drawn, pictured]);
