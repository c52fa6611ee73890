// Parallel coordinates: each trial is a line through its settings to its result. Dragging along an axis selects a range of values.
import { cross, element, scale, surface, trace } from './draw.js';
import { short } from './format.js';
import { advance, inspect } from './inspect.js';

const TOP = 40,
  BOTTOM = 10,
  SIDE = 66,
  AXIS = 72,
  NEAR = 12,
  SLICE = 10;

/** @param keep Called with an axis and the two ends of its range. Null means no limit. @param open Called with the trial of a clicked line. */
export function parallel(place, trials, { keep, open }) {
  const handles = new Map();
  let axes = [],
    scales = [],
    drawing = 0;

  const lines = surface(place, (pen, width, height, colour) => {
    axes = [...trials.axes, trials.goal];
    scales = axes.map((axis, i) =>
      Object.assign(scale(axis.min, axis.max, height - BOTTOM, TOP, axis.log), {
        x: SIDE + (i * (width - 2 * SIDE)) / Math.max(1, axes.length - 1),
      }),
    );
    axes.forEach((axis, i) => {
      if (!handles.has(axis)) handles.set(axis, createHandle(axis));
      handles.get(axis).style.left = `${scales[i].x}px`;
    });
    drawFailed(pen, colour);
    draw(pen, colour, ++drawing);
    over();
  });

  /** A failed trial has a dashed line, which ends with a cross at the worst result. */
  function drawFailed(pen, colour) {
    for (const trial of trials.failed) {
      const points = locate(trial).filter(Boolean);
      Object.assign(pen, { strokeStyle: colour.bad, lineWidth: 1 });
      pen.setLineDash([3, 4]);
      trace(pen, points, trials.failed.length > 30 ? 0.15 : 0.7);
      pen.setLineDash([]);
      cross(pen, ...points.at(-1), colour.bad);
    }
  }

  /** Draws the lines in slices of 10 ms, so that the page stays responsive. The more lines overlap, the fewer get a dark colour. */
  function draw(pen, colour, mine) {
    const drawn = trials.drawn,
      many = drawn.length,
      steep = Math.max(1, 1 + 3.2 * Math.log10(Math.max(1, trials.comparable.size / 30)));
    const faint = many > 5000 ? 0.12 : many > 1000 ? 0.25 : many > 100 ? 0.5 : 0.85;
    const tone = trial => (many < 30 ? trials.tone(trial) : Math.round(63 * trials.percentiles.get(trial) ** steep));
    let at = 0;
    const slice = () => {
      if (mine !== drawing) return;
      const until = performance.now() + SLICE;
      pen.lineWidth = many > 2000 ? 0.8 : many > 200 ? 1 : 1.6;
      pen.lineJoin = 'round';
      while (at < many && performance.now() < until) {
        const shade = tone(drawn[at]);
        pen.strokeStyle = colour.scale[shade];
        pen.globalAlpha = faint + (0.92 - faint) * (shade / 63) ** 2;
        pen.beginPath();
        for (let k = 0; k < 200 && at < many && tone(drawn[at]) === shade; k++, at++) path(pen, drawn[at]);
        pen.stroke();
      }
      pen.globalAlpha = 1;
      if (at < many) requestAnimationFrame(slice);
      else place.dataset.drawn = many;
    };
    slice();
  }

  /** Returns a trial's point on each axis. Null for a missing setting, and for a result that can't be compared, because the trial was stopped early. */
  function locate(trial) {
    const { goal } = trials,
      hasFailed = trial.failure && !trials.places.has(trial);
    const result = hasFailed ? goal.worseSide * Infinity : trial.value;
    return axes.map((axis, i) => {
      const value = axis === goal ? result : axis.read(trial),
        isCut = axis === goal && !hasFailed && !trials.comparable.has(trial);
      return value === null || isCut ? null : [scales[i].x, scales[i].clamped(value)];
    });
  }

  function path(pen, trial) {
    locate(trial)
      .filter(Boolean)
      .forEach((point, i) => pen[i ? 'lineTo' : 'moveTo'](...point));
  }

  const over = surface(place, (pen, width, height, colour) => {
    if (!scales.length) return;
    if (trials.lit) {
      for (const [style, wide] of [
        [colour.card, 6],
        [colour.best, 2.5],
      ]) {
        Object.assign(pen, { strokeStyle: style, lineWidth: wide, lineJoin: 'round' });
        pen.beginPath();
        path(pen, trials.lit);
        pen.stroke();
      }
    }
    const room = Math.max(AXIS + 16, (width - 2 * SIDE) / Math.max(1, axes.length - 1) - 12);
    axes.forEach((axis, i) => label(pen, colour, axis, scales[i], width, height, room, i === axes.length - 1));
  });

  function label(pen, colour, axis, at, width, height, room, isLast) {
    pen.fillStyle = colour.soft;
    pen.fillRect(Math.round(at.x), TOP, 1, height - BOTTOM - TOP);
    for (const { range } of trials.terms.filter(term => term.column === axis && term.range)) {
      const [low, high] = range.map(at.clamped);
      pen.fillStyle = colour.accent;
      pen.beginPath();
      pen.roundRect(Math.round(at.x) - 2.5, Math.min(low, high) - 2, 6, Math.abs(high - low) + 4, 3);
      pen.fill();
    }
    Object.assign(pen, {
      textAlign: 'center',
      textBaseline: 'alphabetic',
      fillStyle: isLast ? colour.accent : colour.ink,
      font: '600 12px Inter, system-ui, sans-serif',
    });
    // Move the names of the first and the last axis inwards if they don't fit.
    const name = fit(pen, axis.name, room),
      half = pen.measureText(name).width / 2;
    pen.fillText(name, Math.max(half, Math.min(width - half, at.x)), 18);
    Object.assign(pen, {
      font: '11px Inter, system-ui, sans-serif',
      textAlign: 'left',
      textBaseline: 'middle',
      lineWidth: 4,
      strokeStyle: colour.card,
      lineJoin: 'round',
      fillStyle: colour.ink,
    });
    const ticks =
      axis.words?.map((word, i) => [i, fit(pen, word, AXIS - 10)]) ?? at.ticks(5).map(tick => [tick, short(tick)]);
    for (const [tick, text] of ticks) {
      const y = Math.min(height - 7, Math.max(TOP + 2, at(tick)));
      pen.strokeText(text, at.x + 7, y);
      pen.fillText(text, at.x + 7, y);
    }
  }

  /** Adds a handle to an axis: dragging selects a range, a click clears it. A finger scrolls the page there, as anywhere else. */
  function createHandle(axis) {
    const title = `Drag to filter by ${axis.name}; click to clear the filter`,
      handle = place.appendChild(element('div', { className: 'axis', title }));
    let from = null;
    const at = event =>
      Math.min(place.clientHeight - BOTTOM, Math.max(TOP, event.clientY - place.getBoundingClientRect().top));
    handle.onpointerdown = event => {
      if (event.pointerType !== 'mouse') return;
      from = at(event);
      handle.setPointerCapture(event.pointerId);
      event.preventDefault();
    };
    handle.onpointermove = event => {
      if (from === null || Math.abs(at(event) - from) < 3) return;
      const [low, high] = [from, at(event)].sort((a, b) => b - a),
        { value } = scales[axes.indexOf(axis)];
      // If the user drags to the end of the axis, don't set a limit there. Later trials may have values beyond it, and should be included.
      keep(axis, low >= place.clientHeight - BOTTOM ? null : value(low), high <= TOP ? null : value(high));
    };
    handle.onpointerup = event => {
      if (from !== null && Math.abs(at(event) - from) < 3) keep(axis, null, null);
      from = null;
    };
    handle.onpointercancel = () => {
      from = null;
    };
    return handle;
  }

  const listTrials = () => [...trials.failed, ...trials.drawn];
  let pointer = null;

  function findNearest(x, y) {
    const left = Math.max(
      0,
      Math.min(
        axes.length - 2,
        scales.findLastIndex(axis => axis.x <= x),
      ),
    );
    if (!scales[left + 1] || y < TOP - 4) return null;
    const share = (x - scales[left].x) / (scales[left + 1].x - scales[left].x);
    let [near, distance] = [null, NEAR];
    for (const trial of listTrials()) {
      const [a, b] = locate(trial).slice(left),
        off = a && b ? Math.abs(a[1] * (1 - share) + b[1] * share - y) : Infinity;
      if (off <= distance) [near, distance] = [trial, off]; // if two lines overlap, take the better trial
    }
    return near;
  }

  inspect(place, 'Settings and outcome', {
    find(x, y) {
      pointer = { x, y };
      return findNearest(x, y);
    },
    move(trial, across, down) {
      const order = listTrials().reverse();
      pointer = { x: 0, y: 0 };
      return advance(order, order.indexOf(trial), across + down);
    },
    describe: trial => ({ ...pointer, pairs: trials.describe(trial, axes) }),
    light: trial => trials.light(trial),
    open,
  });
  trials.addEventListener('shown', () => {
    place.style.minWidth = `${(trials.axes.length + 1) * AXIS}px`;
    lines();
  });
  trials.addEventListener('lit', over);
}

function fit(pen, text, width) {
  if (pen.measureText(text).width <= width) return text;
  while (text.length > 3 && pen.measureText(`${text}…`).width > width) text = text.slice(0, -1);
  return `${text}…`;
}
