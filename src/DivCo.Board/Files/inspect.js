// Reading the values of a chart: with a mouse, a finger or the keyboard.
import { element } from './draw.js';

export const ARROWS = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] };
const FAR = { Home: [-Infinity, 0], End: [Infinity, 0], PageUp: [-10, 0], PageDown: [10, 0] };

/** Returns the item some places after another one in a list, or the nearest end. If the item isn't in the list, returns the first. */
export const advance = (list, position, places) =>
  list[position < 0 ? 0 : Math.max(0, Math.min(list.length - 1, position + places))];

/** The chart whose tooltip is open, and the function that closes it. */
let shown = null;
document.addEventListener('pointerdown', event => shown?.place.contains(event.target) === false && shown.close());

/**
 * Gives a chart a tooltip for one target at a time, such as a trial. A click or Enter opens the target, and a tap only shows it.
 * @param chart `find` returns the target at a point, and `move` the one that an arrow key leads to. `describe` returns a target's point and its
 * `pairs` of name and value. `light` gets the current target, or null.
 */
export function inspect(place, label, { find, move, describe, light, open }) {
  const tip = place.appendChild(element('div', { className: 'tip', role: 'status', hidden: true }));
  Object.assign(place, { tabIndex: 0, role: 'group', ariaLabel: `${label}; read it with the arrow keys` });
  let current = null,
    isMouse = true;

  function show(target) {
    if (shown?.place !== place) shown?.close();
    current = target ?? null;
    shown = current && { place, close };
    tip.hidden = !current;
    light(current);
    if (!current) return;
    const { x, y, pairs } = describe(current);
    tip.replaceChildren(...pairs.flatMap(([name, value]) => [element('span', {}, name), element('b', {}, value)]));
    const width = tip.offsetWidth;
    tip.style.left = `${x + 16 + width > place.clientWidth ? Math.max(0, x - width - 16) : x + 16}px`;
    tip.style.top = `${Math.max(0, Math.min(place.clientHeight - tip.offsetHeight, y - tip.offsetHeight / 2))}px`;
  }

  function close() {
    if (current) show(null);
  }

  function findAt(event) {
    const box = place.getBoundingClientRect();
    return find(event.clientX - box.left, event.clientY - box.top);
  }

  function notePointer(event) {
    isMouse = event.pointerType === 'mouse';
    tip.classList.toggle('touched', !isMouse);
  }

  place.addEventListener('pointerdown', notePointer);
  place.addEventListener('pointermove', event => {
    notePointer(event);
    if (isMouse) show(findAt(event));
  });
  place.addEventListener('pointerleave', () => isMouse && close());
  place.addEventListener('pointercancel', close); // the finger scrolls
  place.addEventListener('click', event => {
    if (!isMouse) show(tip.contains(event.target) ? null : findAt(event));
    else if (current && !event.target.matches('.axis')) open(current);
  });
  place.addEventListener('focus', () => place.matches(':focus-visible') && show(move(null, 0, 0)));
  place.addEventListener('blur', close);
  place.addEventListener('keydown', event => {
    const way = ARROWS[event.key] ?? FAR[event.key];
    if (event.key === 'Escape') close();
    if (event.key === 'Enter' && current) open(current);
    if (!way || event.altKey) return;
    event.preventDefault();
    show(move(current, ...way));
  });
}
