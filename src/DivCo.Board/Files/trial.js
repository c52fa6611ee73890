// The page of a trial: its curves, and its sample pictures.
import { readView, writeView } from './address.js';
import { curves } from './curves.js';
import { listen, onUpdate } from './live.js';
import { locatePicture, showPicture } from './pictures.js';
import { rowCard } from './rows.js';
import { readSteps } from './slider.js';

const FRAME = 450;
const find = id => document.getElementById(id),
  facts = find('facts'),
  { trial } = facts.dataset;
let marks,
  steps = [];

/** Returns the step ranges in which fewer workers trained than requested. They explain dips in speed. */
function lacks() {
  return marks.events
    .map((event, i) => ({ from: event.step, to: marks.events[i + 1]?.step ?? marks.step, workers: event.workers }))
    .filter(span => span.workers > 0 && span.workers < marks.workers && span.to > span.from);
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
      .map(span => ['workers', `${span.workers} of ${marks.workers}`]),
  choose: (_, pointed) => choose(steps.findLastIndex(step => step <= pointed)),
});

// Sample pictures, from the first checkpoint to the last. The page follows the latest one, until the user chooses another.
const [slider, picture, play] = ['step', 'sample', 'play'].map(find);
let chosen = +readView('pictures') || Infinity,
  playing = null;

// The card below the picture compares the first step, or one that the user chooses, with the step of the slider.
const [earlier, current] = [
  { trial, title: 'compared with', steps },
  { trial, title: 'samples at', steps },
];
const card = rowCard([current, earlier]);

function show() {
  if (!steps.length) return null;
  const step = steps.findLast(step => step <= chosen) ?? steps[0],
    address = locatePicture(trial, step);
  slider.value = steps.indexOf(step);
  slider.ariaValueText = slider.nextElementSibling.value = `step ${step}`;
  if (picture.dataset.address !== address) current.step = step;
  picture.parentElement.href = address;
  picture.alt = `Samples after step ${step}`;
  return Promise.all([showPicture(picture, address), card.draw()]);
}

function choose(position) {
  if (position < 0) return null;
  const isLatest = position === steps.length - 1;
  chosen = isLatest ? Infinity : steps[position];
  writeView({ pictures: isLatest ? null : chosen });
  return show();
}

function setPlaying(run) {
  playing = run;
  Object.assign(play, run ? { textContent: '❚❚', ariaLabel: 'Pause' } : { textContent: '▶', ariaLabel: 'Play' });
}

slider.oninput = () => {
  setPlaying(null);
  choose(+slider.value);
};
play.onclick = async () => {
  if (playing) return setPlaying(null);
  const run = {};
  setPlaying(run);
  for (let position = chosen === Infinity ? 0 : +slider.value; playing === run; position++) {
    await Promise.all([choose(position), new Promise(over => setTimeout(over, FRAME))]);
    if (playing === run && position === steps.length - 1) setPlaying(null);
  }
};

picture.parentElement.onclick = event => {
  if (event.ctrlKey || event.metaKey || event.shiftKey || !card.hasRows()) return;
  event.preventDefault();
  const box = picture.getBoundingClientRect(),
    isKey = event.detail === 0;
  card.open(isKey ? 0 : ((event.clientY - box.top) / box.height) * picture.naturalHeight);
};

await onUpdate(() => {
  marks = JSON.parse(facts.dataset.marks);
  steps = earlier.steps = current.steps = readSteps(facts);
  earlier.step ??= steps[0];
  slider.max = steps.length - 1;
  find('player').hidden = steps.length < 2;
  find('view').hidden = steps.length === 0;
  return Promise.all([charts.show([{ id: trial, label: 'value', hue: 'accent' }]), show()]);
});
listen(charts.query);
