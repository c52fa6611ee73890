// The comparison page. Each chart shows a metric of all trials, with one colour per trial. One row of the data is shown with the samples of all trials.
import { listen, load } from './live.js';
import { colours, course, element, floor, frame, gutter, scale, short, surface } from './draw.js';
import { rowCard } from './rows.js';
import { stepSlider } from './slider.js';

const HUES = ['accent', 'best', 'hue2', 'hue3', 'hue4', 'hue5', 'hue6', 'hue7'],
  BOTTOM = 22,
  DECADES = 1e6;
const list = document.getElementById('compared');

async function compare() {
  const trials = await load(`compare/history?trials=${list.dataset.trials}`),
    place = document.getElementById('figures');
  const names = [...new Set(trials.flatMap(({ points }) => points.flatMap(point => Object.keys(point.metrics))))];
  const reading = document.getElementById('reading'),
    log = document.getElementById('log');
  // All charts have the same step axis, up to the last step of any trial.
  const last = Math.max(1, ...trials.map(({ points }) => points.at(-1)?.step ?? 0));
  let pointed = null;
  const plots = names.sort().map(name => {
    const box = element('div', { className: 'plot' });
    place.append(element('figure', {}, element('figcaption', {}, element('b', { textContent: name })), box));
    const lines = trials.map(({ points }) =>
      points.filter(point => Number.isFinite(point.metrics[name])).map(point => [point.step, point.metrics[name]]),
    );
    const values = lines.flat().map(([, value]) => value),
      least = Math.min(...values),
      most = Math.max(...values);
    let x;
    const draw = surface(box, (pen, width, height, colour) => {
      // A logarithmic axis covers at most six powers of ten. Otherwise, a loss that fell to 1e-30 would squeeze all other lines together.
      const isLog = log.checked && least > 0,
        low = isLog ? Math.max(least, most / DECADES) : floor(name, values);
      const y = scale(low, most, height - BOTTOM - 4, 8, isLog),
        clamped = value => y(Math.max(low, value));
      const left = gutter(pen, y, 3);
      x = scale(0, last, left + 6, width - 8);
      frame(pen, colour, { x, y, width, height, left, bottom: BOTTOM - 2, rows: 3, whole: true });
      lines.forEach((line, i) => {
        Object.assign(pen, {
          strokeStyle: colour[HUES[i]],
          fillStyle: colour[HUES[i]],
          lineWidth: 1.7,
          lineJoin: 'round',
        });
        course(
          pen,
          name,
          line.map(([step, value]) => [x(step), clamped(value)]),
        );
        const at = pointed === null ? line.at(-1) : line.findLast(([step]) => step <= pointed);
        if (!at) return;
        pen.beginPath();
        pen.arc(x(at[0]), clamped(at[1]), 3, 0, 7);
        pen.fill();
      });
      if (pointed === null) return;
      pen.fillStyle = colour.soft;
      pen.fillRect(Math.round(x(pointed)), 0, 1, height - BOTTOM);
    });
    const point = step => {
      pointed = step;
      reading.textContent =
        step === null
          ? ''
          : `step ${Math.round(step)}: ${name} ${lines.map(line => short(line.findLast(([at]) => at <= step)?.[1])).join(', ')}`;
      plots.forEach(again => again());
    };
    const read = event => point(Math.max(0, Math.min(last, x.value(event.clientX - box.getBoundingClientRect().left))));
    box.addEventListener('pointerdown', read);
    box.addEventListener('pointermove', read);
    // Hide the values when the mouse leaves the chart. On a touchscreen, keep them: lifting the finger causes the same event, but the user is still reading.
    box.addEventListener('pointerleave', event => {
      if (event.pointerType === 'mouse') point(null);
    });
    return draw;
  });
  log.onchange = () => plots.forEach(again => again());
}

function wear() {
  for (const marks of [list.querySelectorAll('h2 > i'), document.querySelectorAll('.keys i')]) {
    marks.forEach((mark, i) => {
      mark.style.background = colours()[HUES[i]];
    });
  }
}

if (list) {
  wear();
  addEventListener('theme', wear);
  const pictures = [...list.querySelectorAll('img')];
  const isOneSweep = new Set(pictures.map(picture => picture.dataset.trial.split('/')[0])).size === 1;
  const panels = pictures.map(image => {
    const { trial, steps } = image.dataset,
      title = isOneSweep ? `trial ${trial.split('/')[1]}` : trial;
    return { trial, title, image, steps: steps.split(',').map(Number) };
  });
  const showCards = stepSlider(rowCard(panels).draw);
  await showCards(panels);
  await compare();
}
listen();
document.body.dataset.ready = '';
