// Shared parts of the charts: colours, canvases, scales and axes.
import { short } from './format.js';

export function element(name, properties = {}, ...children) {
  const made = Object.assign(document.createElement(name), properties);
  made.append(...children);
  return made;
}

const NAMES = [
  'paper',
  'card',
  'ink',
  'soft',
  'line',
  'accent',
  'best',
  'bad',
  'scale0',
  'scale1',
  'scale2',
  'scale3',
  'scale4',
  'hue2',
  'hue3',
  'hue4',
  'hue5',
  'hue6',
  'hue7',
];
let worn;

/** Returns the current theme's colours, and `scale` with 64 colours from worst to best. */
export function colours() {
  if (worn) return worn;
  const style = getComputedStyle(document.documentElement);
  worn = Object.fromEntries(NAMES.map(name => [name, style.getPropertyValue(`--${name}`)]));
  const stops = [0, 1, 2, 3, 4].map(i =>
    worn[`scale${i}`]
      .match(/[\d.]+/g)
      .slice(0, 3)
      .map(Number),
  );
  worn.scale = Array.from({ length: 64 }, (_, i) => {
    const place = (i / 63) * 4,
      from = Math.min(3, Math.floor(place));
    return `rgb(${stops[from].map((part, j) => Math.round(part + (stops[from + 1][j] - part) * (place - from))).join(' ')})`;
  });
  return worn;
}
addEventListener('theme', () => {
  worn = undefined;
});

/** The names of the colours that tell trials apart. */
export const HUES = ['accent', 'best', 'hue2', 'hue3', 'hue4', 'hue5', 'hue6', 'hue7'];

/**
 * Returns a different colour for each of up to eight trials. It follows from a trial's number, so that everybody sees the same. Only a trial whose
 * colour is taken gets another one.
 * @param given The colours that some of the trials have on another page, in the order of their numbers.
 */
export function assignHues(numbers, given = []) {
  const free = new Set(HUES),
    take = hue => (free.delete(hue) ? hue : null);
  return numbers
    .map((_, i) => take(given[i]))
    .map((hue, i) => hue ?? take(HUES[numbers[i] % HUES.length]))
    .map(hue => hue ?? take([...free].at(-1)));
}

/** Adds a canvas that fills its container and is redrawn when the size or theme changes. Call the returned function when the data changes. */
export function surface(place, draw) {
  const canvas = place.appendChild(element('canvas', { ariaHidden: 'true' })),
    pen = canvas.getContext('2d');
  let due = 0;
  const now = () => {
    due = 0;
    const { clientWidth: width, clientHeight: height } = place,
      density = devicePixelRatio;
    if (!width || !height) return;
    const [wide, high] = [Math.round(width * density), Math.round(height * density)];
    if (canvas.width !== wide || canvas.height !== high) Object.assign(canvas, { width: wide, height: high });
    pen.setTransform(density, 0, 0, density, 0, 0);
    pen.clearRect(0, 0, width, height);
    pen.font = '11px Inter, system-ui, sans-serif';
    draw(pen, width, height, colours());
  };
  const soon = () => {
    due ||= requestAnimationFrame(now);
  };
  new ResizeObserver(soon).observe(place);
  addEventListener('theme', soon);
  return soon;
}

/** Returns a function from values to pixels, with its inverse `value` and with round numbers as `ticks`. */
export function scale(min, max, from, to, log = false) {
  if (!(max > min)) [min, max, log] = [min - (Math.abs(min) / 2 || 0.5), min + (Math.abs(min) / 2 || 0.5), false];
  const bend = log ? Math.log : x => x,
    [low, high] = [bend(min), bend(max)];
  const at = value => from + ((bend(value) - low) / (high - low)) * (to - from);
  at.value = place => {
    const bent = low + ((place - from) / (to - from)) * (high - low);
    return log ? Math.exp(bent) : bent;
  };
  /** Like the function itself, but a value beyond the axis stays at its end. */
  at.clamped = value => at(Math.max(min, Math.min(max, value)));
  // The ticks of a logarithmic axis are powers of ten. A short range such as 1.1 to 1.3 contains no power of ten, so its ticks are evenly spaced.
  const decades = log ? powers(min, max) : [];
  at.ticks = count => {
    const every = Math.ceil(decades.length / (count + 2));
    return decades.length > 1 ? decades.filter((_, i) => i % every === 0) : rounds(min, max, count);
  };
  return at;
}

function rounds(min, max, count) {
  const raw = (max - min) / count,
    power = 10 ** Math.floor(Math.log10(raw)),
    ticks = [];
  const step = [1, 2, 5, 10].find(digit => digit * power >= raw * 0.75) * power;
  for (let k = Math.ceil(min / step - 1e-9); k * step <= max + step * 1e-6; k++)
    ticks.push(+(k * step).toPrecision(12));
  // One label doesn't show the scale.
  return ticks.length < 2 && count < 5 ? rounds(min, max, count + 1) : ticks;
}

function powers(min, max) {
  const digits = max / min > 40 ? [1] : [1, 2, 5],
    ticks = [];
  for (let power = Math.floor(Math.log10(min)); power <= Math.log10(max) + 1e-9; power++) {
    for (const digit of digits) {
      const value = +(digit * 10 ** power).toPrecision(3);
      if (value >= min * 0.999 && value <= max * 1.001) ticks.push(value);
    }
  }
  return ticks;
}

/** Returns the width of the labels to the left of a chart. */
export const gutter = (pen, y, rows = 4) =>
  Math.max(...y.ticks(rows).map(tick => pen.measureText(short(tick)).width)) + 10;

/** Draws the grid lines and labels of a chart: `x` below, `y` on the left. */
export function frame(pen, colour, { x, y, width, height, left, bottom, rows = 4, whole = false, label = short }) {
  Object.assign(pen, {
    strokeStyle: colour.line,
    fillStyle: colour.soft,
    lineWidth: 1,
    textBaseline: 'middle',
    textAlign: 'right',
  });
  for (const tick of y.ticks(rows)) {
    const at = Math.round(y(tick)) + 0.5;
    pen.beginPath();
    pen.moveTo(left, at);
    pen.lineTo(width, at);
    pen.stroke();
    pen.fillText(short(tick), left - 7, at);
  }
  if (!x) return;
  Object.assign(pen, { textBaseline: 'top', textAlign: 'center' });
  let free = -Infinity;
  for (const tick of x.ticks(width < 420 ? 3 : 6).filter(value => !whole || Number.isInteger(value))) {
    const text = label(tick),
      half = pen.measureText(text).width / 2,
      at = Math.min(width - half, Math.max(half, x(tick)));
    if (at - half < free) continue;
    pen.fillText(text, at, height - bottom + 7);
    free = at + half + 6;
  }
}

/** Draws a line through points [x, y]. It has a gap wherever y is NaN. */
export function trace(pen, points, strength = 1) {
  Object.assign(pen, { globalAlpha: strength, lineCap: 'round' });
  pen.beginPath();
  let isDown = false;
  for (const [x, y] of points) {
    if (!isDown) pen.moveTo(x, y);
    isDown = !Number.isNaN(y);
    pen.lineTo(x, y);
  }
  pen.stroke();
  pen.globalAlpha = 1;
}

/** Draws the mark of a failure or a NaN. */
export function cross(pen, x, y, style) {
  Object.assign(pen, { strokeStyle: style, lineWidth: 1.8 });
  pen.beginPath();
  for (const side of [-3.5, 3.5]) {
    pen.moveTo(x - 3.5, y - side);
    pen.lineTo(x + 3.5, y + side);
  }
  pen.stroke();
}

export function ring(pen, x, y, style) {
  Object.assign(pen, { strokeStyle: style, lineWidth: 2 });
  pen.beginPath();
  pen.arc(x, y, 5, 0, 7);
  pen.stroke();
}
