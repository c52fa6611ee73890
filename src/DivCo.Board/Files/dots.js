// Charts with a dot for each trial, at the height of its value.
import { cross, frame, gutter, ring, scale, surface, trace } from './draw.js';
import { advance, inspect } from './inspect.js';

const BOTTOM = 24,
  TOP = 10,
  REACH = 15,
  CROWD = 1000;

/**
 * Fills a plot, and returns the function that draws it again. A failed trial is a cross at the worse edge. A value beyond the axis is a ring there.
 * @param axis Has `min`, `max` and `log`, `read` for a trial's place, and `ticks` with options for `frame`.
 * @param chart `listLine` returns points [place, value] to connect. The tooltip has the `columns`. `open` gets a clicked trial.
 */
export function dotChart(plot, trials, axis, { label, columns, listLine, open }) {
  const { goal } = trials,
    listTrials = () => [...trials.failed, ...trials.compared].filter(trial => axis.read(trial) != null);
  let x, y;

  function locate(trial) {
    const value = trials.comparable.has(trial) ? trial.value : goal.worseSide * Infinity;
    return [x(axis.read(trial)), y.clamped(value)];
  }

  /** With thousands of trials the dots are squares, which are ten times as fast to draw. */
  function drawDots(pen, colour, shown) {
    const isCrowd = shown.length > CROWD,
      radius = shown.length > 100 ? 1.9 : 3.4;
    pen.globalAlpha = isCrowd ? 0.5 : 0.85;
    for (const trial of shown) {
      const [across, up] = locate(trial);
      pen.fillStyle = colour.scale[trials.tone(trial)];
      if (!trials.comparable.has(trial)) cross(pen, across, up, colour.bad);
      else if (trial.value < goal.min || trial.value > goal.max) ring(pen, across, up, colour.bad);
      else if (isCrowd) pen.fillRect(across - 1, up - 1, 2, 2);
      else {
        pen.beginPath();
        pen.arc(across, up, radius, 0, 7);
        pen.fill();
      }
    }
    pen.globalAlpha = 1;
  }

  function drawLine(pen, style, lineWidth) {
    Object.assign(pen, { strokeStyle: style, lineWidth, lineJoin: 'round' });
    trace(
      pen,
      listLine().map(([place, value]) => [x(place), y.clamped(value)]),
    );
  }

  const draw = surface(plot, (pen, width, height, colour) => {
    y = scale(goal.min, goal.max, height - BOTTOM, TOP);
    const left = gutter(pen, y, 3),
      shown = listTrials();
    x = scale(axis.min, axis.max, left + 8, width - 8, axis.log);
    frame(pen, colour, { x, y, width, height, left, bottom: BOTTOM - 4, rows: 3, ...axis.ticks });
    // Above thousands of dots, the line needs an outline. With fewer, it goes below them, so that it doesn't hide the best ones.
    if (shown.length <= CROWD) drawLine(pen, colour.best, 2);
    drawDots(pen, colour, shown);
    if (shown.length <= CROWD) return;
    drawLine(pen, colour.card, 5);
    drawLine(pen, colour.best, 2);
  });
  const drawLit = surface(plot, (pen, width, height, colour) => {
    if (x && trials.lit && listTrials().includes(trials.lit)) ring(pen, ...locate(trials.lit), colour.best);
  });
  trials.addEventListener('lit', drawLit);

  inspect(plot, label, {
    find(across, up) {
      let [near, distance] = [null, REACH];
      for (const trial of x ? listTrials() : []) {
        const [right, down] = locate(trial),
          off = Math.hypot(right - across, down - up);
        if (off <= distance) [near, distance] = [trial, off];
      }
      return near;
    },
    move(trial, across, down) {
      const order = listTrials().sort((a, b) => axis.read(a) - axis.read(b));
      return advance(order, order.indexOf(trial), across + down);
    },
    describe(trial) {
      const [across, up] = locate(trial);
      return { x: across, y: up, pairs: trials.describe(trial, columns) };
    },
    light: trial => trials.light(trial),
    open,
  });
  return draw;
}
