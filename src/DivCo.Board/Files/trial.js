// The page of a trial: its curves, and its sample pictures.
import { listen, on } from './live.js';
import { curves } from './curves.js';
import { rowCard } from './rows.js';

const find = id => document.getElementById(id),
  here = location.pathname.replace(/\/$/, '');
const trial = here.split('/').slice(-2).join('/'),
  workers = +find('facts').dataset.workers;
let marks = { events: [], skips: [] };

/** Returns the step ranges in which fewer workers trained than requested. They explain dips in speed. */
function lacks() {
  return marks.events
    .map((event, i) => ({ from: event.step, to: marks.events[i + 1]?.step ?? marks.step, workers: event.workers }))
    .filter(span => span.workers > 0 && span.workers < workers && span.to > span.from);
}

const charts = curves({
  decorate(pen, colour, x, bottom) {
    Object.assign(pen, { fillStyle: colour.bad, globalAlpha: 0.13 });
    for (const span of lacks()) pen.fillRect(x(span.from), 0, x(span.to) - x(span.from), bottom);
    pen.globalAlpha = 1;
    for (const step of marks.skips) pen.fillRect(Math.round(x(step)) - 1, bottom - 6, 2, 8);
  },
  explain: step =>
    lacks()
      .filter(span => step >= span.from && step < span.to)
      .map(span => ['workers', `${span.workers} of ${workers}`]),
  choose: (_, pointed) => show(steps.findLastIndex(step => step <= pointed)),
});
const draw = () => charts.show([{ id: trial, label: 'value', hue: 'accent' }]);

// Sample pictures, from the first checkpoint to the last.
const slider = find('step'),
  picture = find('sample'),
  view = picture.closest('.view'),
  samples = find('samples');
let steps = samples.dataset.steps.split(',').filter(Boolean).map(Number),
  playing;

// The card below the picture compares the first step, or one that the user chooses, with the step of the slider.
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
};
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
on('marks', now => {
  marks = now;
  draw();
});

await Promise.all([draw(), card.draw()]);
listen(() => `${here}/live?${charts.query()}`);
document.body.dataset.ready = '';
