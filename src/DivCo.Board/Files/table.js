// The table of trials. The page only contains the rows that are visible at the moment, so it scrolls fast even with ten thousand trials.
import { colours, element, short } from './draw.js';
import { FIRST, STATE, TRIAL, VALUE } from './trials.js';

const HEIGHT = 32,
  SPARE = 8;

/** @param address Returns the address of a trial. @param chosen Called with the ticked trials. */
export function table(place, trials, { address, chosen }) {
  // The last two columns of the data have no column in the table. They are the reason, which is shown next to the state, and the rank.
  const names = trials.names.slice(0, -2),
    why = names.length,
    time = FIRST + trials.axes.length + 1, // a hyperparameter may have the same name
    ticked = new Set();
  let [by, down, order] = [VALUE, trials.higherIsBetter, []];

  const heads = names.map((name, column) =>
    element(
      'th',
      { scope: 'col' },
      element('button', {
        type: 'button',
        textContent: column === VALUE && trials.isDistance ? 'Image distance' : name,
        title: trials.hints[column],
        onclick() {
          [by, down] = [column, by === column ? !down : column === VALUE ? trials.higherIsBetter : column > STATE];
          place.scrollTop = 0;
          sort();
        },
      }),
    ),
  );
  const body = element('tbody'),
    grid = element(
      'table',
      {},
      element(
        'thead',
        {},
        element(
          'tr',
          {},
          element('th', { scope: 'col' }, element('span', { className: 'hidden', textContent: 'compare' })),
          ...heads,
        ),
      ),
      body,
    );
  place.append(grid);

  function sort() {
    // Sort the column of the sweep's metric by place, because values that were measured at different steps can't be compared.
    const column = by === VALUE ? trials.place : trials.columns[by],
      isUp = by === VALUE ? down === trials.higherIsBetter : !down,
      sign = isUp ? 1 : -1;
    order = trials.shown.toSorted(
      (a, b) => (column[a] == null) - (column[b] == null) || sign * (column[a] - column[b]) || a - b,
    );
    heads.forEach((head, i) =>
      i === by ? head.setAttribute('aria-sort', down ? 'descending' : 'ascending') : head.removeAttribute('aria-sort'),
    );
    fill();
  }

  function fill() {
    const first = Math.max(0, Math.floor(place.scrollTop / HEIGHT) - SPARE),
      last = Math.min(order.length, first + Math.ceil(place.clientHeight / HEIGHT) + 2 * SPARE);
    grid.setAttribute('aria-rowcount', order.length + 1);
    const focus = document.activeElement?.closest('tr')?.dataset.row;
    body.replaceChildren(
      gap(first),
      ...order.slice(first, last).map((row, i) => line(row, first + i + 2)),
      gap(order.length - last),
    );
    if (focus !== undefined) body.querySelector(`[data-row="${focus}"] input`)?.focus({ preventScroll: true });
  }

  function gap(rows) {
    const cell = element('td', { colSpan: names.length + 1 });
    cell.style.height = `${rows * HEIGHT}px`;
    return element('tr', { className: 'gap', ariaHidden: 'true', hidden: rows === 0 }, cell);
  }

  function line(row, number) {
    const trial = trials.at(TRIAL, row);
    const box = element('input', {
      type: 'checkbox',
      checked: ticked.has(trial),
      onchange() {
        ticked[box.checked ? 'add' : 'delete'](trial);
        chosen([...ticked]);
      },
    });
    box.setAttribute('aria-label', `Compare trial ${trial}`);
    const made = element(
      'tr',
      { className: row === trials.lit ? 'lit' : '' },
      element('td', {}, box),
      ...names.map((_, column) => cell(row, column)),
    );
    made.dataset.row = row;
    made.setAttribute('aria-rowindex', number);
    return made;
  }

  function cell(row, column) {
    const value = trials.at(column, row),
      text = trials.text(
        column,
        value,
        column === time
          ? span
          : column === VALUE
            ? trials.isDistance
              ? distance
              : metric
            : column > time
              ? figure
              : short,
      );
    if (column === TRIAL) return element('td', {}, element('a', { href: address(value), textContent: value }));
    if (column === STATE) {
      const reason = trials.at(why, row) ?? '';
      return element(
        'td',
        { className: 'why', title: reason },
        element('span', { className: `state ${trials.states[value]}`, textContent: trials.states[value] }),
        element('small', { textContent: reason }),
      );
    }
    if (column !== VALUE || value == null) return element('td', { textContent: text });
    const dot = element('i');
    dot.style.background = colours().scale[trials.tone(row)];
    return element('td', { className: 'value' }, dot, text);
  }

  place.addEventListener('scroll', fill);
  new ResizeObserver(fill).observe(place);
  addEventListener('theme', fill);
  body.addEventListener('pointerover', event => trials.light(+(event.target.closest('tr')?.dataset.row ?? -1)));
  body.addEventListener('pointerleave', () => trials.light(-1));
  trials.addEventListener('lit', () => {
    for (const one of body.children) one.classList.toggle('lit', one.dataset.row === String(trials.lit));
  });
  trials.addEventListener('shown', sort);
  sort();
}

const distance = value => value.toFixed(2).replace('-0.00', '0.00').replace('-', '−'); // further digits are random
const metric = value =>
  Math.abs(value) > 0.001 && Math.abs(value) < 10 ? value.toFixed(3).replace('-', '−') : short(value);
const figure = value =>
  Number.isInteger(value) || Math.abs(value) < 0.001 || Math.abs(value) >= 1000
    ? short(value)
    : value.toPrecision(3).replace('-', '−');
const span = value =>
  value >= 3600
    ? `${Math.floor(value / 3600)} h ${Math.floor(value / 60) % 60} min`
    : value >= 60
      ? `${Math.floor(value / 60)} min ${value % 60} s`
      : `${value} s`;
