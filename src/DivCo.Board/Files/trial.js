// The page of a trial: its sample pictures, and charts of its metrics. All charts show the values at the step under the pointer.
import { listen, load, on } from './live.js';
import { colours, course, element, floor, frame, gutter, hues, scale, short, surface, trace } from './draw.js';
import { rowCard } from './rows.js';

const find = id => document.getElementById(id),
  here = location.pathname.replace(/\/$/, '');
const place = find('training'),
  { metric } = place.dataset,
  workers = +place.dataset.workers;
const { points, events, skips } = await load(`${here}/history`);
const BOTTOM = 22,
  MOST_LINES = 4,
  SPIKE = 30,
  APART = 10,
  NEAR = 4;
let plots = [],
  plotted = '',
  pointed = null;

/** Groups metrics into charts: the sweep's metric, the two losses together, each other metric and gradient norm, the rates, the scales, the speed. */
function groups() {
  const names = new Set(points.flatMap(point => Object.keys(point.metrics))),
    all = [...names].sort();
  const starting = prefix => all.filter(name => name.startsWith(prefix)),
    alone = name => [name];
  // On one axis, a much larger loss would flatten the other.
  const losses = ['loss_d', 'loss_g'].filter(name => name !== metric),
    start = points.find(point => 'loss_g' in point.metrics)?.metrics ?? {};
  const sizes = losses.map(name => Math.abs(start[name])),
    areApart = Math.max(...sizes) > APART * Math.min(...sizes);
  const first = [[metric], ...(areApart ? losses.map(alone) : [losses])];
  const last = [
    ...starting('grad_norm/').map(alone),
    ...chunks(starting('lr/')),
    ...chunks(starting('scale/')),
    ['samples_per_s'],
  ];
  const taken = [...first.flat(), ...last.flat(), 'skipped_updates'];
  const isSummary = name => names.has(/^(?:mean|max|max_step)\/(.*)/.exec(name)?.[1]); // a loop's own mean/iou isn't one
  const others = all.filter(name => !taken.includes(name) && !isSummary(name));
  return [...first, ...others.map(alone), ...last]
    .map(group => group.filter(name => names.has(name)))
    .filter(group => group.length);
}

/** Splits names into groups that have a colour for each. */
function chunks(names) {
  return Array.from({ length: Math.ceil(names.length / MOST_LINES) }, (_, i) =>
    names.slice(i * MOST_LINES, (i + 1) * MOST_LINES),
  );
}

/** Returns a metric's line as [step, value]: its means if it has any. `peaks` has the largest value between two reports, at its own step. */
function curve(name) {
  const read = (key, place) =>
    points.filter(point => Number.isFinite(point.metrics[key])).map(point => [place(point), point.metrics[key]]);
  const means = read(`mean/${name}`, point => point.step);
  return {
    line: means.length ? means : read(name, point => point.step),
    peaks: read(`max/${name}`, point => point.metrics[`max_step/${name}`]),
  };
}

/** Returns the steps of skipped updates. A trial lists only its first ones, so later ones get the step of the report that counted them. */
function skipped() {
  const counts = points
    .filter(point => 'skipped_updates' in point.metrics)
    .map(point => [point.step, point.metrics.skipped_updates]);
  const rises = counts.filter(
    ([, count], i) => i > 0 && count > counts[i - 1][1] && counts[i - 1][0] >= (skips.at(-1) ?? 0),
  );
  return [...skips, ...rises.map(([step]) => step)];
}

/** Returns true if a few values are so large that a linear axis would flatten all others. */
function hasSpike(values) {
  const sorted = values.toSorted((a, b) => a - b);
  return sorted[0] > 0 && sorted.at(-1) > SPIKE * sorted[sorted.length >> 1];
}

/** Returns the step ranges in which fewer workers trained than requested. They explain dips in speed. */
function lacks() {
  return events
    .map((event, i) => ({ from: event.step, to: events[i + 1]?.step ?? points.at(-1).step, workers: event.workers }))
    .filter(span => span.workers > 0 && span.workers < workers && span.to > span.from);
}

function build() {
  const wanted = groups();
  if (plotted === JSON.stringify(wanted)) return;
  plotted = JSON.stringify(wanted);
  place.replaceChildren();
  find('training-card').hidden = false;
  plots = wanted.map(plot);
}

function plot(names) {
  const keys = names.map(name =>
    element('span', { className: 'key' }, element('i'), `${name} `, element('b'), element('small')),
  );
  const box = element('div', { className: 'plot' });
  place.append(element('figure', {}, element('figcaption', {}, ...keys), box));
  let x;
  const draw = surface(box, (pen, width, height, colour) => {
    const curves = names.map(curve);
    const values = curves.flatMap(({ line, peaks }) => [...line, ...peaks]).map(([, value]) => value);
    const isLog = curves.some(({ peaks }) => peaks.length) && hasSpike(values);
    const y = scale(floor(names[0], values), Math.max(...values), height - BOTTOM - 4, 8, isLog),
      left = gutter(pen, y, 3);
    x = scale(0, points.at(-1).step, left + 6, width - 8);
    Object.assign(pen, { fillStyle: colour.bad, globalAlpha: 0.13 });
    for (const span of lacks()) pen.fillRect(x(span.from), 0, x(span.to) - x(span.from), height - BOTTOM);
    pen.globalAlpha = 1;
    frame(pen, colour, { x, y, width, height, left, bottom: BOTTOM - 2, rows: 3, whole: true });
    pen.fillStyle = colour.bad;
    for (const step of skipped()) pen.fillRect(Math.round(x(step)) - 1, height - BOTTOM - 6, 2, 8);
    curves.forEach(({ line, peaks }, i) => {
      const hue = names.length > 1 ? hues(colour)[i] : colour.accent;
      Object.assign(pen, { strokeStyle: hue, fillStyle: hue, lineWidth: 1.6, lineJoin: 'round' });
      keys[i].firstChild.style.background = hue;
      trace(
        pen,
        peaks.map(([step, value]) => [x(step), y(value)]),
        0.35,
      );
      const near = peaks.filter(([step]) => pointed === null || Math.abs(x(step) - x(pointed)) <= NEAR);
      const peak = near.toSorted((a, b) => b[1] - a[1])[0] ?? peaks.findLast(([step]) => step <= pointed) ?? peaks[0];
      keys[i].lastChild.textContent = peak ? `max ${short(peak[1])} in step ${peak[0]}` : '';
      course(
        pen,
        names[i],
        line.map(([step, value]) => [x(step), y(value)]),
      );
      const at = pointed === null ? line.at(-1) : (line.findLast(([step]) => step <= pointed) ?? line[0]);
      keys[i].querySelector('b').textContent = short(at?.[1]);
      if (!at || (pointed === null && line.length > 1)) return;
      pen.beginPath();
      pen.arc(x(at[0]), y(at[1]), 3.2, 0, 7);
      pen.fill();
    });
    if (pointed === null) return;
    pen.fillStyle = colour.soft;
    pen.fillRect(Math.round(x(pointed)), 0, 1, height - BOTTOM);
  });
  box.addEventListener('pointermove', event =>
    point(Math.max(0, Math.min(points.at(-1).step, x.value(event.clientX - box.getBoundingClientRect().left)))),
  );
  box.addEventListener('pointerleave', () => point(null));
  box.addEventListener('click', () => show(steps.findLastIndex(step => step <= pointed)));
  return draw;
}

function point(step) {
  pointed = step;
  const lack = step !== null && lacks().find(span => step >= span.from && step < span.to);
  find('reading').textContent =
    step === null ? '' : `step ${Math.round(step)}${lack ? `, ${lack.workers} of ${workers} workers` : ''}`;
  plots.forEach(draw => draw());
}

// Sample pictures, from the first checkpoint to the last.
const slider = find('step'),
  picture = find('sample'),
  view = picture.closest('.view'),
  samples = find('samples');
let steps = samples.dataset.steps.split(',').filter(Boolean).map(Number),
  playing;

// The card below the picture compares the first step, or one that the user chooses, with the step of the slider.
const trial = here.split('/').slice(-2).join('/');
const [earlier, current] = [
  { trial, title: 'compared with', steps, step: steps[0] },
  { trial, title: 'samples at', steps, step: steps.at(-1) },
];
const card = rowCard([current, earlier]);
function show(i) {
  if (i < 0 || !steps.length) return;
  slider.value = i;
  slider.nextElementSibling.value = `step ${steps[i]}`;
  picture.src = picture.parentElement.href = `${here}/samples/${steps[i]}`;
  picture.alt = `Samples after step ${steps[i]}`;
  current.step = steps[i];
  card.draw();
}
slider.oninput = () => {
  clearInterval(playing);
  show(+slider.value);
  if (points.length) point(steps[+slider.value]);
};
slider.onchange = () => point(null);
find('play').onclick = async () => {
  clearInterval(playing);
  // Load all pictures before the animation starts, so that it doesn't wait for each one.
  await Promise.allSettled(steps.map(step => Object.assign(new Image(), { src: `${here}/samples/${step}` }).decode()));
  let i = 0;
  show(i);
  playing = setInterval(() => (++i < steps.length ? show(i) : clearInterval(playing)), 450);
};

picture.parentElement.onclick = event => {
  if (event.ctrlKey || event.metaKey || event.shiftKey || !card.hasRows()) return;
  event.preventDefault();
  const box = picture.getBoundingClientRect(),
    isKey = event.detail === 0;
  card.open(isKey ? 0 : ((event.clientY - box.top) / box.height) * picture.naturalHeight);
};

on('samples', now => {
  const wasLast = +slider.value === steps.length - 1 || !steps.length;
  steps = earlier.steps = current.steps = now;
  earlier.step ??= steps[0];
  slider.max = steps.length - 1;
  slider.parentElement.hidden = steps.length < 2;
  view.hidden = steps.length === 0;
  samples.hidden &&= steps.length === 0;
  samples.lastElementChild.hidden = steps.length > 0;
  if (wasLast) show(steps.length - 1);
  else card.draw();
});
on('history', more => {
  events.splice(0, Infinity, ...more.events);
  skips.splice(0, Infinity, ...more.skips);
  // Merge reports of the same step. The metrics of a step may arrive in several reports, and after a new connection, the server repeats some reports.
  for (const point of more.points) {
    const at = points.findLastIndex(known => known.step <= point.step);
    if (points[at]?.step === point.step) Object.assign(points[at].metrics, point.metrics);
    else points.splice(at + 1, 0, point);
  }
  if (!points.length) return;
  build();
  plots.forEach(draw => draw());
});

if (points.length) build();
addEventListener('theme', colours);
listen(() => `${here}/live?after=${points.findLast(point => metric in point.metrics)?.step ?? 0}`);
await card.draw();
document.body.dataset.ready = '';
