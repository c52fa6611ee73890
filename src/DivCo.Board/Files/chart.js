// One chart of curves: a metric of all trials.
import { element, formatGoal, frame, gutter, precise, scale, short, span, surface, tip, trace } from './draw.js';

const BOTTOM = 22,
  TOP = 6,
  DECADES = 1e6,
  OUTLIER = 100,
  FEWEST_TO_SMOOTH = 8,
  LONG_CURVE = 100,
  MOST_IN_TIP = 8;

/** Returns the moving average of points [step, value]. It looks both ways, so the line doesn't lag behind. */
function smooth(points, smoothing) {
  // The same weight would hide the shape of a short curve.
  const weight = smoothing ** Math.max(1, LONG_CURVE / points.length);
  const sweep = list => {
    let [sum, count] = [0, 0];
    return list.map(([, value]) => {
      [sum, count] = [sum * weight + value, count * weight + 1];
      return [sum, count];
    });
  };
  const before = sweep(points),
    after = sweep(points.toReversed()).reverse();
  return points.map(([step, value], i) => [
    step,
    (before[i][0] + after[i][0] - value) / (before[i][1] + after[i][1] - 1),
  ]);
}

/** Returns the range of the value axis. It leaves out trials that have diverged, because they would flatten all others. */
export function findRange(lists, isLog) {
  const kept = lists.map(values => values.filter(value => !isLog || value > 0)).filter(values => values.length);
  if (!kept.length) return null;
  const lows = kept.map(values => Math.min(...values)).sort((a, b) => b - a),
    highs = kept.map(values => Math.max(...values)).sort((a, b) => a - b);
  const middle = (kept.length - 1) >> 1;
  if (isLog) {
    // A loss that fell to 1e-30 would squeeze the other values together too.
    const high = highs.findLast(value => value <= highs[middle] * DECADES);
    return [Math.max(lows.at(-1), highs[0] / DECADES), high];
  }
  const reach = OUTLIER * Math.max(Math.abs(lows[middle]), Math.abs(highs[middle])) || Infinity;
  const isFlat = lows[middle] === highs[middle]; // such as the learning rates of a search
  const isNear = value => isFlat || Math.abs(value) <= reach;
  return [lows.findLast(isNear), highs.findLast(isNear)];
}

/** Returns the seconds after which a trial has reached a step. */
function findSeconds({ seconds }, step) {
  const next = seconds.findIndex(([known]) => known >= step);
  if (next <= 0) return seconds.at(next)?.[1] ?? 0;
  const [[from, start], [to, end]] = [seconds[next - 1], seconds[next]];
  return start + ((end - start) * (step - from)) / (to - from);
}

/** The choices for the horizontal axis. `place` converts a trial's step, `label` formats a tick, and `describe` any place. */
export const AXES = {
  step: {
    place: (trial, step) => step,
    label: step => (step >= 1e6 ? `${step / 1e6}M` : step >= 1e4 ? `${step / 1e3}k` : String(step)),
    describe: step => String(Math.round(step)),
  },
  epoch: { place: (trial, step) => step / trial.stepsPerEpoch, label: short, describe: precise },
  time: {
    place: findSeconds,
    label: seconds =>
      seconds >= 7200
        ? `${short(seconds / 3600, 2)} h`
        : seconds >= 180
          ? `${short(seconds / 60, 2)} min`
          : `${seconds} s`,
    describe: seconds => span(Math.round(seconds)),
  },
};

/**
 * Returns a chart's figure, with the functions `draw` for new data, and `point` for a new place of the pointer.
 * @param view The state that all charts of the page share; see curves.js.
 */
export function chart(name, view) {
  const value = element('b'),
    note = element('small'),
    box = element('div', { className: 'plot' });
  const caption = element('figcaption', {}, element('span', { textContent: name, title: name }), value, note);
  let lines = [],
    x,
    y;

  function format(trial, number) {
    return trial.groups[name] === 0 ? formatGoal(number, trial.distance === name) : precise(number);
  }

  /** Returns a line for each trial that has the metric. Its points are [place on the axis, value, step]. */
  function listLines() {
    const { place } = AXES[view.by];
    return view
      .listTrials()
      .filter(({ data }) => data.curves[name]?.points.length)
      .map(({ data, ...style }) => {
        const { points, means, peaks, latest } = data.curves[name],
          convert = list => list.map(([step, number]) => [place(data, step), number, step]);
        // Only the values of single batches are noisy.
        const isSmooth = view.smoothing > 0 && means.length >= FEWEST_TO_SMOOTH;
        const smoothed = isSmooth ? convert(smooth(means, view.smoothing)) : null;
        return { ...style, data, latest, points: convert(points), peaks: convert(peaks), smoothed };
      });
  }

  function describe() {
    const [first] = lines,
      peak = lines.length === 1 && first.peaks.toSorted((a, b) => b[1] - a[1])[0];
    value.textContent = lines.length === 1 ? format(first.data, first.latest) : '';
    note.textContent = peak ? `max ${precise(peak[1])} in step ${peak[2]}` : '';
  }

  function stroke(pen, points, strength, width) {
    pen.lineWidth = width;
    trace(
      pen,
      points.map(([place, number]) => [x(place), y(number)]),
      strength,
    );
  }

  function dot(pen, [place, number], radius) {
    pen.beginPath();
    pen.arc(x(place), y(number), radius, 0, 7);
    pen.fill();
  }

  const draw = surface(box, (pen, width, height, colour) => {
    lines = listLines();
    describe();
    const lists = lines.map(line => [...line.points, ...(line.smoothed ?? [])].map(([, number]) => number));
    const isLog = view.isLog && lists.every(list => list.every(number => number >= 0)) && !!findRange(lists, true);
    if (view.isLog && !isLog) note.textContent = 'not all positive';
    const range = findRange(lists, isLog);
    if (!range) return;
    const beyond = lists.filter(list => list.some(number => number < range[0] || number > range[1])).length;
    if (beyond) note.textContent = `${beyond} beyond the axis`;

    // The axis of the speed starts at 0. Otherwise, small variations would look like problems.
    const [low, high] = name === 'samples_per_s' && !isLog ? [0, range[1]] : range;
    const unclamped = scale(low, high, height - BOTTOM - 4, TOP, isLog),
      left = gutter(pen, unclamped, 3);
    y = number => unclamped(Math.max(low, Math.min(high, number)));
    x = scale(0, view.findEnd(), left + 4, width - 6);
    const axis = { label: AXES[view.by].label, whole: view.by === 'step' };
    frame(pen, colour, { x, y: unclamped, width, height, left, bottom: BOTTOM - 2, rows: 3, ...axis });
    if (lines.length === 1)
      view.decorate?.(pen, colour, step => x(AXES[view.by].place(lines[0].data, step)), height - BOTTOM);

    pen.lineJoin = 'round';
    for (const { hue, points, smoothed } of lines.toReversed()) {
      pen.strokeStyle = pen.fillStyle = colour[hue ?? 'soft'];
      if (!hue) {
        stroke(pen, smoothed ?? points, lines.length > 50 ? 0.14 : 0.3, 1);
        continue;
      }
      if (smoothed) stroke(pen, points, lines.length > 4 ? 0.13 : 0.25, 1);
      stroke(pen, smoothed ?? points, 1, 1.7);
      dot(pen, (smoothed ?? points).at(-1), 2.5);
    }
    // A spike between two reports may be far above the curve. It gets a mark at the upper edge.
    for (const [place] of lines[0].peaks.filter(([, number]) => lines.length === 1 && number > high))
      pen.fillRect(Math.round(x(place)), 0, 1, TOP);
    box.dataset.lines = lines.length;
    point();
  });

  const findNearest = (points, place) =>
    points.reduce((best, one) => (Math.abs(one[0] - place) < Math.abs(best[0] - place) ? one : best));

  // The pointer has a canvas of its own, so that moving it doesn't draw hundreds of curves again.
  const point = surface(box, (pen, width, height, colour) => {
    if (!x) return;
    const lit = lines.find(line => line.id === view.lit);
    if (lit && lines.length > 1) {
      pen.lineJoin = 'round';
      pen.strokeStyle = colour[lit.hue ?? 'ink'];
      stroke(pen, lit.smoothed ?? lit.points, 1, 3);
    }
    if (view.pointed === null) return;
    pen.fillStyle = colour.soft;
    pen.fillRect(Math.round(x(view.pointed)), 0, 1, height - BOTTOM);
    for (const line of lines.filter(line => line.hue || line === lit)) {
      pen.fillStyle = colour[line.hue ?? 'ink'];
      dot(pen, findNearest(line.points, view.pointed), 3);
    }
  });

  const say = tip(box);
  function read(event) {
    if (!x || !lines.length) return;
    const bounds = box.getBoundingClientRect(),
      [across, up] = [event.clientX - bounds.left, event.clientY - bounds.top];
    const place = Math.max(0, Math.min(view.findEnd(), x.value(across)));
    const findDistance = line => {
      const [at, number] = findNearest(line.smoothed ?? line.points, place);
      return Math.hypot(x(at) - across, y(number) - up);
    };
    const near = lines.reduce((best, line) => (findDistance(line) < findDistance(best) ? line : best));
    const [at, , step] = findNearest(near.points, place);
    const rows = [near, ...lines.filter(line => line.hue && line !== near)].slice(0, MOST_IN_TIP).map(line => {
      const [, number, own] = findNearest(line.points, at);
      return [own === step ? line.label : `${line.label}, step ${own}`, format(line.data, number)];
    });
    const heading = view.by === 'step' ? [] : [[view.by, AXES[view.by].describe(at)]];
    say(across, up, [...heading, ['step', String(step)], ...rows, ...(view.explain?.(step) ?? [])]);
    view.point(at, near.id);
    box.onclick = () => view.choose?.(near.id, step);
  }
  box.addEventListener('pointerdown', read);
  box.addEventListener('pointermove', read);
  // On a touchscreen, lifting the finger causes the same event, but the user is still reading.
  box.addEventListener('pointerleave', event => {
    if (event.pointerType !== 'mouse') return;
    say(0, 0, null);
    view.point(null, null);
  });
  return { figure: element('figure', {}, caption, box), draw, point };
}
