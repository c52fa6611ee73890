// Parallel coordinates: each trial is a line through its settings to its result. Dragging along an axis selects a range of values.
import { element, labelled, precise, scale, surface, tip } from './draw.js';
import { TRIAL } from './trials.js';

const TOP = 40,
  BOTTOM = 10,
  SIDE = 66,
  AXIS = 72,
  NEAR = 12,
  SLICE = 10;

/** @param keep Called with an axis and the two ends of its range. Null means no limit. @param open Called with the row of a clicked line. */
export function parallel(place, trials, { keep, open }) {
  const axes = [...trials.axes, trials.outcome];
  place.style.minWidth = `${axes.length * AXIS}px`;
  let scales = [],
    drawing = 0;

  const lines = surface(place, (pen, width, height, colour) => {
    scales = axes.map((axis, i) =>
      Object.assign(scale(axis.min, axis.max, height - BOTTOM, TOP, axis.log), {
        x: SIDE + (i * (width - 2 * SIDE)) / Math.max(1, axes.length - 1),
      }),
    );
    handles.forEach((handle, i) => {
      handle.style.left = `${scales[i].x}px`;
    });
    draw(pen, colour, ++drawing);
    over();
  });

  /** Draws the lines in slices of 10 ms, so that the page stays responsive. The more lines overlap, the fewer get a dark colour. */
  function draw(pen, colour, mine) {
    const rows = trials.drawn,
      many = rows.length,
      steep = Math.max(1, 1 + 3.2 * Math.log10(Math.max(1, trials.comparable.size / 30)));
    const faint = many > 5000 ? 0.12 : many > 1000 ? 0.25 : many > 100 ? 0.5 : 0.85;
    const tone = row => (many < 30 ? trials.tone(row) : Math.round(63 * trials.percentile[row] ** steep));
    let at = 0;
    const slice = () => {
      if (mine !== drawing) return;
      const until = performance.now() + SLICE;
      pen.lineWidth = many > 2000 ? 0.8 : many > 200 ? 1 : 1.6;
      pen.lineJoin = 'round';
      while (at < many && performance.now() < until) {
        const shade = tone(rows[at]);
        pen.strokeStyle = colour.scale[shade];
        pen.globalAlpha = faint + (0.92 - faint) * (shade / 63) ** 2;
        pen.beginPath();
        for (let k = 0; k < 200 && at < many && tone(rows[at]) === shade; k++, at++) path(pen, rows[at]);
        pen.stroke();
      }
      pen.globalAlpha = 1;
      if (at < many) requestAnimationFrame(slice);
      else place.dataset.drawn = many;
    };
    slice();
  }

  /** Adds a trial's line to the path. Skips missing settings. Leaves out the result if it can't be compared, because the trial was stopped early. */
  function path(pen, row) {
    let begun = false;
    axes.forEach((axis, i) => {
      const value = trials.at(axis.column, row);
      if (value == null || (axis === trials.outcome && !trials.comparable.has(row))) return;
      pen[begun ? 'lineTo' : 'moveTo'](scales[i].x, scales[i](value));
      begun = true;
    });
  }

  const over = surface(place, (pen, width, height, colour) => {
    if (!scales.length) return;
    if (trials.lit >= 0) {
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
    const range = trials.range(axis.name);
    if (range) {
      const [low, high] = [Math.max(range[0], axis.min), Math.min(range[1], axis.max)].map(at);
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
    const ticks = axis.words ? axis.words.map((word, i) => [i, fit(pen, word, AXIS - 10)]) : labelled(at.ticks(5));
    for (const [tick, text] of ticks) {
      const y = Math.min(height - 7, Math.max(TOP + 2, at(tick)));
      pen.strokeText(text, at.x + 7, y);
      pen.fillText(text, at.x + 7, y);
    }
  }

  // Handles on the axes: dragging selects a range, a click clears it.
  const handles = axes.map((axis, i) => {
    const handle = place.appendChild(
      element('div', { className: 'axis', title: `Drag to filter by ${axis.name}; click to clear the filter` }),
    );
    let from = null;
    const at = event =>
      Math.min(place.clientHeight - BOTTOM, Math.max(TOP, event.clientY - place.getBoundingClientRect().top));
    handle.onpointerdown = event => {
      from = at(event);
      handle.setPointerCapture(event.pointerId);
      event.preventDefault();
    };
    handle.onpointermove = event => {
      if (from === null || Math.abs(at(event) - from) < 3) return;
      const [low, high] = [from, at(event)].sort((a, b) => b - a),
        { value } = scales[i];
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
  });

  const say = tip(place);
  place.addEventListener('pointermove', event => {
    const box = place.getBoundingClientRect(),
      [x, y] = [event.clientX - box.left, event.clientY - box.top];
    const row = nearest(x, y);
    trials.light(row);
    say(
      x,
      y,
      row < 0
        ? null
        : [
            ['trial', String(trials.at(TRIAL, row))],
            ...axes.map(({ name, column }) => [
              name,
              column === trials.outcome.column
                ? trials.formatValue(row)
                : trials.text(column, trials.at(column, row), precise),
            ]),
          ],
    );
  });
  place.addEventListener('pointerleave', () => {
    trials.light(-1);
    say(0, 0, null);
  });
  place.addEventListener('click', event => {
    if (trials.lit >= 0 && !event.target.classList.contains('axis')) open(trials.lit);
  });

  function nearest(x, y) {
    const left = Math.max(
        0,
        Math.min(
          axes.length - 2,
          scales.findLastIndex(axis => axis.x <= x),
        ),
      ),
      right = left + 1;
    if (!scales[right] || y < TOP - 4) return -1;
    const share = (x - scales[left].x) / (scales[right].x - scales[left].x);
    let [row, distance] = [-1, NEAR];
    for (const candidate of trials.drawn) {
      const isCut = axes[right] === trials.outcome && !trials.comparable.has(candidate);
      const [a, b] = [trials.at(axes[left].column, candidate), isCut ? null : trials.at(axes[right].column, candidate)];
      const off =
        a == null || b == null ? Infinity : Math.abs(scales[left](a) * (1 - share) + scales[right](b) * share - y);
      if (off <= distance) [row, distance] = [candidate, off]; // if two lines overlap, take the better trial
    }
    return row;
  }

  trials.addEventListener('shown', lines);
  trials.addEventListener('lit', over);
}

function fit(pen, text, width) {
  if (pen.measureText(text).width <= width) return text;
  while (text.length > 3 && pen.measureText(`${text}…`).width > width) text = text.slice(0, -1);
  return `${text}…`;
}
