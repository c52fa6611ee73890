// Shows which settings matter. Each setting has a chart with the results of all trials. A percentage says how much of the results' variance this
// setting explains by itself.
import { element, frame, gutter, precise, scale, short, surface, tip, trace } from './draw.js';
import { TRIAL, VALUE } from './trials.js';

const LEAST = 8,
  ENOUGH = 30,
  BOTTOM = 24,
  REACH = 15;

/**
 * Returns how much of the results' variance a setting explains, and the median result for each range of the setting's values. This is a one-way analysis
 * of variance over bins with the same number of trials. It subtracts what a setting without any effect would explain by chance.
 * @returns Null if there are too few trials.
 */
export function explain(trials, axis) {
  const rows = trials.compared.filter(row => trials.at(axis.column, row) != null),
    count = rows.length;
  if (count < LEAST || !trials.hasFinished) return null;
  const order = rows.toSorted((a, b) => trials.at(axis.column, a) - trials.at(axis.column, b));
  const mean = order.reduce((sum, row) => sum + trials.at(VALUE, row), 0) / count;
  const bins = split(trials, axis, order);
  let [between, total] = [0, 0];
  const line = bins.map(bin => {
    const values = bin.map(row => trials.at(VALUE, row)).sort((a, b) => a - b),
      own = values.reduce((sum, value) => sum + value, 0) / values.length;
    between += values.length * (own - mean) ** 2;
    total += values.reduce((sum, value) => sum + (value - mean) ** 2, 0);
    return [
      trials.at(axis.column, bin[bin.length >> 1]),
      (values[values.length >> 1] + values[(values.length - 1) >> 1]) / 2,
    ];
  });
  const within = (total - between) / Math.max(1, count - bins.length);
  return { share: total > 0 ? Math.max(0, (between - (bins.length - 1) * within) / total) : 0, line };
}

/** Splits rows into bins. Equal values stay together, so a setting with few values gets one bin per value. */
function split(trials, axis, order) {
  const most = Math.max(4, Math.min(20, Math.round(Math.sqrt(order.length) / 2))),
    size = order.length / most,
    bins = [];
  const few = new Set(order.map(row => trials.at(axis.column, row))).size <= most;
  for (const row of order) {
    const bin = bins.at(-1),
      isNew =
        !bin ||
        (few
          ? trials.at(axis.column, bin[0]) !== trials.at(axis.column, row)
          : bins.length < most && bin.length >= size);
    if (isNew) bins.push([row]);
    else bin.push(row);
  }
  return bins;
}

export function slices(place, card, trials, { open }) {
  const cells = trials.axes.map(axis => cell(axis));

  function cell(axis) {
    const meter = element('meter', { max: 1 }),
      share = element('b', { className: 'share' }),
      plot = element('div', { className: 'plot' });
    const figure = element(
      'figure',
      {},
      element('figcaption', {}, element('b', { textContent: axis.name }), meter, share),
      plot,
    );
    meter.setAttribute('aria-label', `Variance explained by ${axis.name}`);
    let x,
      y,
      found = null;

    const draw = surface(plot, (pen, width, height, colour) => {
      const { outcome, compared } = trials;
      y = scale(outcome.min, outcome.max, height - BOTTOM, 8);
      const left = gutter(pen, y, 3);
      x = scale(axis.min, axis.max, left + 8, width - 8, axis.log);
      const label = axis.words ? tick => axis.words[tick] ?? '' : short;
      frame(pen, colour, { x, y, width, height, left, bottom: BOTTOM - 4, rows: 3, whole: !!axis.words, label });
      dots(pen, colour, trials, compared, row => x(trials.at(axis.column, row)), y);
      if (!found || axis.words || trials.comparable.size < ENOUGH) return;
      for (const [style, wide] of [
        [colour.card, 5],
        [colour.best, 2],
      ]) {
        Object.assign(pen, { strokeStyle: style, lineWidth: wide, lineJoin: 'round', lineCap: 'round' });
        trace(
          pen,
          found.line.map(([value, median]) => [x(value), y(median)]),
        );
      }
    });
    const over = surface(plot, (pen, width, height, colour) => {
      const { lit } = trials;
      if (lit < 0 || !x || !trials.comparable.has(lit) || trials.at(axis.column, lit) == null) return;
      Object.assign(pen, { strokeStyle: colour.best, lineWidth: 2.5 });
      pen.beginPath();
      pen.arc(x(trials.at(axis.column, lit)), y(trials.at(VALUE, lit)), 5, 0, 7);
      pen.stroke();
    });
    pointAt(
      plot,
      trials,
      row => x && [x(trials.at(axis.column, row)), y(trials.at(VALUE, row))],
      row => [
        ['trial', String(trials.at(TRIAL, row))],
        [axis.name, trials.text(axis.column, trials.at(axis.column, row), precise)],
        [trials.outcome.name, trials.formatValue(row)],
      ],
      open,
    );
    trials.addEventListener('lit', over);

    return {
      figure,
      update() {
        found = explain(trials, axis);
        meter.hidden = !found;
        meter.value = found?.share ?? 0;
        share.textContent = found ? `${Math.round(found.share * 100)} %` : '';
        draw();
        return found?.share ?? 0;
      },
    };
  }

  /** Updates the charts and sorts them by importance. Doesn't sort while the pointer is over them, so that they don't move away from it. */
  function update() {
    const shares = new Map(cells.map(one => [one, one.update()])),
      count = trials.comparable.size;
    const hasEnough = count >= LEAST,
      hasEffect = Math.max(...shares.values()) >= 0.005;
    card.hidden = !cells.length;
    place.hidden = !count;

    const [tooFew, result] = card.querySelectorAll('header p'),
      [meaning, noEffect] = result.children;
    tooFew.hidden = hasEnough;
    tooFew.firstElementChild.textContent = `${count === 1 ? '1 trial is' : `${count} trials are`} too few to show which setting matters: ${LEAST} trials give a first estimate, and ${ENOUGH} a reliable one`;
    result.hidden = !hasEnough;
    meaning.hidden = !hasEffect;
    meaning.lastElementChild.textContent =
      count < ENOUGH ? `a first estimate, from ${count} trials` : 'the line is the median';
    noEffect.hidden = hasEffect;
    noEffect.textContent = `no setting has a clear effect in ${count} trials: ${count < ENOUGH ? `with ${ENOUGH} trials, the chart is more reliable` : 'within these ranges, none matters much'}`;
    if (!place.matches(':hover'))
      place.replaceChildren(...[...cells].sort((a, b) => shares.get(b) - shares.get(a)).map(one => one.figure));
  }
  trials.addEventListener('shown', update);
  update();
}

/** Draws a dot for each trial. With thousands of trials the dots are squares, which are ten times as fast to draw. */
export function dots(pen, colour, trials, rows, x, y) {
  const many = rows.length > 1000,
    size = many ? 2 : rows.length > 100 ? 1.9 : 3.4;
  pen.globalAlpha = many ? 0.5 : 0.85;
  for (const row of rows) {
    const [across, up] = [x(row), y(trials.at(VALUE, row))];
    if (Number.isNaN(across)) continue;
    pen.fillStyle = colour.scale[trials.tone(row)];
    if (many) {
      pen.fillRect(across - 1, up - 1, size, size);
      continue;
    }
    pen.beginPath();
    pen.arc(across, up, size, 0, 7);
    pen.fill();
  }
  pen.globalAlpha = 1;
}

/** Highlights the trial nearest to the pointer, shows its values, and opens it on a click. */
export function pointAt(plot, trials, place, words, open) {
  const say = tip(plot);
  plot.addEventListener('pointermove', event => {
    const box = plot.getBoundingClientRect(),
      [x, y] = [event.clientX - box.left, event.clientY - box.top];
    let [near, distance] = [-1, REACH ** 2];
    for (const row of trials.compared) {
      const [across, up] = place(row) ?? [Infinity, 0],
        off = (across - x) ** 2 + (up - y) ** 2;
      if (off <= distance) [near, distance] = [row, off];
    }
    trials.light(near);
    say(x, y, near < 0 ? null : words(near));
  });
  plot.addEventListener('pointerleave', () => {
    trials.light(-1);
    say(0, 0, null);
  });
  plot.addEventListener('click', () => {
    if (trials.lit >= 0) open(trials.lit);
  });
}
