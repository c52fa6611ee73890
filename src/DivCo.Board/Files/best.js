// The chart of a sweep's best value so far.
import { frame, gutter, scale, surface, trace } from './draw.js';
import { dots, pointAt } from './slices.js';
import { TRIAL, VALUE } from './trials.js';

const BOTTOM = 24,
  TOP = 10;

export function history(plot, trials, { open }) {
  let x, y;
  const draw = surface(plot, (pen, width, height, colour) => {
    const { outcome, compared } = trials,
      last = Math.max(1, trials.count - 1);
    y = scale(outcome.min, outcome.max, height - BOTTOM, TOP);
    const left = gutter(pen, y);
    x = scale(0, last, left + 8, width - 8);
    frame(pen, colour, { x, y, width, height, left, bottom: BOTTOM - 4, whole: true });
    // Each dot is a trial, and the line shows the best value so far. With thousands of dots, draw the line above them, with an outline. With fewer
    // dots, draw the line below the dots, so that it doesn't hide the best ones.
    const isCrowd = compared.length > 1000,
      all = () => dots(pen, colour, trials, compared, row => x(row), y);
    if (isCrowd) all();
    for (const [style, wide] of compared.length
      ? [
          [colour.card, isCrowd ? 5 : 0.1],
          [colour.best, 2],
        ]
      : []) {
      Object.assign(pen, { strokeStyle: style, lineWidth: wide, lineJoin: 'miter' });
      trace(
        pen,
        stairs(compared.toSorted((a, b) => a - b)).map(([row, value]) => [x(row), y(value)]),
      );
    }
    if (!isCrowd) all();
  });
  pointAt(
    plot,
    trials,
    row => x && [x(row), y(trials.at(VALUE, row))],
    row => [
      ['trial', String(trials.at(TRIAL, row))],
      [trials.outcome.name, trials.formatValue(row)],
    ],
    open,
  );
  trials.addEventListener('shown', draw);

  function stairs(rows) {
    const steps = [];
    let best = null;
    for (const row of rows) {
      if (best !== null && trials.score(row) >= trials.score(best)) continue;
      if (best !== null) steps.push([row, trials.at(VALUE, best)]);
      steps.push([row, trials.at(VALUE, row)]);
      best = row;
    }
    return [...steps, [Math.max(1, trials.count - 1), trials.at(VALUE, best)]];
  }
}
