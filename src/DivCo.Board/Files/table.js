// The table of trials. The page only contains the rows that are visible at the moment, so it scrolls fast even with ten thousand trials.
import { readView, writeView } from './address.js';
import { colours, element } from './draw.js';
import { morphChildren } from './morph.js';

const HEIGHT = 32,
  SPARE = 8;

/** @param address Returns the address of a trial. @param notify Gets the numbers of the ticked trials. @param compare Called for Enter on a tick. */
export function table(place, trials, { address, notify, compare }) {
  const ticked = new Set((readView('ticks')?.match(/\d+/g) ?? []).map(Number));
  const head = element('tr'),
    body = element('tbody'),
    grid = place.appendChild(element('table', {}, element('thead', {}, head), body));
  const isBestDown = trials.goal.worseSide < 0;
  let order = [];

  /** Returns the column to sort by, and the direction. */
  function readSorting() {
    const by = trials.columns.find(column => column.name === readView('sort'));
    return by ? { by, isDown: readView('order') === 'down' } : { by: trials.goal, isDown: isBestDown };
  }

  function sortBy(column) {
    const { by, isDown } = readSorting(),
      startsDown = column === trials.goal ? isBestDown : column !== trials.number && column !== trials.state;
    writeView({ sort: column.name, order: (by === column ? !isDown : startsDown) ? 'down' : null });
    place.scrollTop = 0;
    sort();
  }

  function sort() {
    // Sort the goal by place, because values that were measured at different steps can't be compared.
    const { by, isDown } = readSorting(),
      read = by === trials.goal ? trial => trials.places.get(trial) * trials.goal.worseSide : by.read;
    const isMissing = trial => Number.isNaN(read(trial) ?? NaN),
      sign = isDown ? -1 : 1;
    order = trials.shown.toSorted((a, b) => isMissing(a) - isMissing(b) || sign * (read(a) - read(b)) || 0);
    const direction = isDown ? 'descending' : 'ascending';
    morphChildren(head, [
      element('th', { scope: 'col' }, element('span', { className: 'hidden' }, 'compare')),
      ...trials.columns.map(column => createHeading(column, column === by ? direction : null)),
    ]);
    fill();
  }

  function createHeading(column, ariaSort) {
    const button = element('button', { type: 'button', title: column.hint ?? '' }, column.title ?? column.name);
    button.onclick = () => sortBy(column);
    return element('th', { id: `column-${encodeURIComponent(column.name)}`, scope: 'col', ariaSort }, button);
  }

  function fill() {
    const first = Math.max(0, Math.floor(place.scrollTop / HEIGHT) - SPARE),
      last = Math.min(order.length, first + Math.ceil(place.clientHeight / HEIGHT) + 2 * SPARE);
    grid.ariaRowCount = order.length + 1;
    morphChildren(body, [
      createGap('above', first),
      ...order.slice(first, last).map((trial, i) => createRow(trial, first + i + 2)),
      createGap('below', order.length - last),
    ]);
  }

  function createGap(id, rows) {
    const cell = element('td', { colSpan: trials.columns.length + 1 });
    cell.style.height = `${rows * HEIGHT}px`;
    return element('tr', { id, className: 'gap', ariaHidden: 'true', hidden: rows === 0 }, cell);
  }

  function createRow(trial, ariaRowIndex) {
    const { index } = trial,
      box = element('input', { type: 'checkbox', checked: ticked.has(index), ariaLabel: `Compare trial ${index}` });
    box.onchange = () => {
      ticked[box.checked ? 'add' : 'delete'](index);
      writeView({ ticks: [...ticked].join(' ') });
      notify([...ticked]);
    };
    box.onkeydown = event => (event.key === 'Enter' && ticked.size > 0 ? compare() : undefined);
    const row = element(
      'tr',
      { id: `row-${index}`, className: trial === trials.lit ? 'lit' : '', ariaRowIndex },
      element('td', {}, box),
      ...trials.columns.map(column => createCell(trial, column)),
    );
    row.onpointerenter = () => trials.light(trial);
    return row;
  }

  function createCell(trial, column) {
    const text = column.format(trial);
    if (column === trials.number) {
      const mark = trials.isBest(trial) ? [element('span', { className: 'tag' }, 'best')] : [];
      return element('td', {}, element('a', { href: address(trial) }, text), ...mark);
    }
    if (column === trials.state) {
      const state = element('span', { className: `state ${text}` }, text),
        note = element('small', { className: trial.failure ? 'bad' : '' }, trial.note);
      return element('td', { className: 'why', title: trial.note }, state, note);
    }
    if (column !== trials.goal || trial.value === null) return element('td', {}, text);
    const dot = element('i');
    dot.style.background = trials.places.has(trial) ? colours().scale[trials.tone(trial)] : colours().bad;
    return element('td', { className: 'value' }, dot, text);
  }

  place.addEventListener('scroll', fill);
  new ResizeObserver(fill).observe(place);
  addEventListener('theme', fill);
  body.addEventListener('pointerleave', () => trials.light(null));
  trials.addEventListener('lit', () => {
    for (const row of body.children) row.classList.toggle('lit', row.id === `row-${trials.lit?.index}`);
  });
  trials.addEventListener('shown', sort);
  notify([...ticked]);
}
