// One chart of curves: a metric of all trials.
import { cross, element, frame, gutter, ring, scale, surface, trace } from './draw.js';
import { formatGoal, precise, readNumber, short, span } from './format.js';
import { advance, inspect } from './inspect.js';
import { findRange } from './range.js';

const BOTTOM = 22,
  TOP = 8,
  FEWEST_TO_SMOOTH = 8,
  LONG_CURVE = 100,
  MOST_IN_TIP = 8;

/** Returns the moving average of points [step, value]. It only looks back, so the line shows nothing before it has happened. */
export function smooth(points, smoothing) {
  // The same weight would hide the shape of a short curve.
  const weight = smoothing ** Math.max(1, LONG_CURVE / points.length);
  let [sum, count] = [0, 0];
  return points.map(([step, value]) => {
    [sum, count] = [sum * weight + value, count * weight + 1];
    return [step, sum / count];
  });
}

/** Adds points [step, value] at steps that have none. */
function complete(points, more) {
  if (!more.length) return points;
  return [...new Map([...more, ...points])].sort(([a], [b]) => a - b);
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
    return trial.worseSides.has(name) ? formatGoal(number, trial.distance === name) : precise(number);
  }

  /** Returns a line for each trial that has the metric. Its points are [place on the axis, value, step]. The value is NaN in a gap. */
  function listLines() {
    const { place } = AXES[view.by];
    return view
      .listTrials()
      .filter(({ data }) => data.curves.has(name))
      .map(({ data, ...style }) => {
        const { points, means, peaks, latest, latestStep, ...curve } = data.curves.get(name),
          convert = list => list.map(([step, number]) => [place(data, step), number, step]);
        const gaps = curve.gaps.map(step => [step, NaN]),
          best = Number.isFinite(curve.value) && data.bestStep !== null ? [[data.bestStep, curve.value]] : [];
        // Only the values of single batches are noisy.
        const isSmooth = view.smoothing > 0 && means.length >= FEWEST_TO_SMOOTH;
        return {
          ...style,
          data,
          shown: readNumber(curve.value ?? latest),
          shownStep: curve.value === null ? latestStep : data.resultStep,
          points: convert(complete(points, [...gaps, ...best])),
          smoothed: isSmooth ? convert(complete(smooth(means, view.smoothing), gaps)) : null,
          peaks: convert(peaks),
          gaps: convert(gaps),
          best: convert(best)[0],
        };
      })
      .filter(line => line.points.length);
  }

  function describe(remark) {
    const only = lines.length === 1 ? lines[0] : null,
      peak = only?.peaks.toSorted((a, b) => b[1] - a[1])[0],
      broken = lines.filter(line => line.gaps.length);
    const where = only ? `step ${only.gaps[0]?.[2]}` : `${broken.length} of ${lines.length}`;
    // If a trial's result isn't its last step, its charts show values of different steps.
    const isBest = only?.best && only.best[2] < only.points.at(-1)[2],
      isOther = only?.data.resultStep != null && only.shownStep !== only.data.resultStep;
    const notes = [
      isBest && `best, in step ${only.best[2]}`,
      isOther && `last, in step ${only.shownStep}`,
      broken.length && `× NaN in ${where}`,
      remark,
      peak && `max ${precise(peak[1])} in step ${peak[2]}`,
    ];
    value.textContent = only ? format(only.data, only.shown) : '';
    note.textContent = notes.filter(Boolean).join(' · ');
    note.classList.toggle('bad', broken.length > 0);
  }

  function stroke(pen, points, strength, width) {
    pen.lineWidth = width;
    trace(
      pen,
      points.map(([place, number]) => [x(place), y(number)]),
      strength,
    );
  }

  /** Returns the pixel of a point. A NaN is at the upper edge. */
  const locate = ([place, number]) => [x(place), Number.isNaN(number) ? TOP : y(number)];

  function dot(pen, point, radius) {
    pen.beginPath();
    pen.arc(...locate(point), radius, 0, 7);
    pen.fill();
  }

  function drawLine(pen, colour, { hue, failure, points, smoothed, gaps, best }) {
    const style = colour[hue ?? 'soft'],
      end = (smoothed ?? points).at(-1);
    pen.strokeStyle = pen.fillStyle = style;
    if (hue) {
      if (smoothed) stroke(pen, points, lines.length > 4 ? 0.13 : 0.25, 1);
      stroke(pen, smoothed ?? points, 1, 1.7);
      dot(pen, end, 2.5);
      if (best) ring(pen, ...locate(best), style);
    } else stroke(pen, smoothed ?? points, lines.length > 50 ? 0.14 : 0.3, 1);
    for (const gap of gaps) cross(pen, ...locate(gap), colour.bad);
    if (failure && failure !== 'NaN') cross(pen, ...locate(end), colour.bad);
  }

  /** Returns the reported and the smoothed values of a line, by step. */
  const listValues = ({ points, smoothed }) =>
    [...points, ...(smoothed ?? [])].sort((a, b) => a[2] - b[2]).map(([, number]) => number);

  const draw = surface(box, (pen, width, height, colour) => {
    lines = listLines();
    box.dataset.lines = lines.length;
    const lists = lines.map(listValues),
      worseSide = lines[0]?.data.worseSides.get(name);
    const isLog = view.isLog && !lists.flat().some(number => number < 0) && !!findRange(lists, true);
    const range = findRange(lists, isLog, worseSide) ?? [0, 1],
      beyond = lists.filter(list => list.some(number => number < range[0] || number > range[1])).length;
    describe(view.isLog && !isLog ? 'not all positive' : beyond && `${beyond} beyond the axis`);
    if (!lines.length) return;

    // The axis of the speed starts at 0. Otherwise, small variations would look like problems.
    const [low, high] = name === 'samples_per_s' && !isLog ? [0, range[1]] : range;
    const values = scale(low, high, height - BOTTOM - 4, TOP, isLog),
      left = gutter(pen, values, 3);
    y = values.clamped;
    x = scale(0, view.findEnd(), left + 4, width - 7);
    const axis = { label: AXES[view.by].label, whole: view.by === 'step' };
    frame(pen, colour, { x, y: values, width, height, left, bottom: BOTTOM - 2, rows: 3, ...axis });
    if (lines.length === 1)
      view.decorate?.(pen, colour, step => x(AXES[view.by].place(lines[0].data, step)), height - BOTTOM);

    pen.lineJoin = 'round';
    for (const line of lines.toReversed()) drawLine(pen, colour, line);
    // A spike between two reports may be far above the curve. It gets a mark at the upper edge.
    for (const [place] of lines[0].peaks.filter(([, number]) => lines.length === 1 && number > high))
      pen.fillRect(Math.round(x(place)), 0, 1, TOP);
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

  function describeValue(line, at, step) {
    const [, number, own] = findNearest(line.points, at);
    const words = [line.label, line.failure, own !== step && `step ${own}`, own === line.best?.[2] && 'best step'];
    return [words.filter(Boolean).join(', '), format(line.data, number)];
  }

  // A target is a point of a line.
  inspect(box, `Chart of ${name}`, {
    find(across, up) {
      if (!lines.length) return null;
      const place = Math.max(0, Math.min(view.findEnd(), x.value(across)));
      const findDistance = line => {
        const [right, down] = locate(findNearest(line.smoothed ?? line.points, place));
        return Math.hypot(right - across, down - up);
      };
      const line = lines.reduce((best, one) => (findDistance(one) < findDistance(best) ? one : best));
      return { line, at: findNearest(line.points, place) };
    },
    move(target, across, down) {
      if (!lines.length) return null;
      const position = lines.findIndex(one => one.id === target?.line.id),
        line = advance(lines, position, down);
      const near = target ? findNearest(line.points, target.at[0]) : line.points.at(-1);
      return { line, at: advance(line.points, line.points.indexOf(near), across) };
    },
    describe({ line, at }) {
      const [place, , step] = at,
        [across, down] = locate(at),
        others = lines.filter(one => one.hue && one !== line);
      const rows = [line, ...others].slice(0, MOST_IN_TIP).map(one => describeValue(one, place, step));
      const heading = view.by === 'step' ? [] : [[view.by, AXES[view.by].describe(place)]];
      const pairs = [...heading, ['step', String(step)], ...rows, ...(view.explain?.(step) ?? [])];
      return { x: across, y: down, pairs };
    },
    light: target => view.point(target?.at[0] ?? null, target?.line.id ?? null),
    open: ({ line, at }) => view.choose?.(line.id, at[2]),
  });
  return { figure: element('figure', {}, caption, box), draw, point };
}
