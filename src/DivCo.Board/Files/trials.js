// The trials of a sweep, for the charts and the table. The data has an array for each column. A "row" is the index of a trial in all these arrays.
export const TRIAL = 0,
  STATE = 1,
  VALUE = 2,
  FIRST = 3;

export class Trials extends EventTarget {
  constructor(data) {
    super();
    Object.assign(this, data);
    this.axes = data.parameters.map((axis, i) => ({ ...axis, column: FIRST + i }));
    this.outcome = { name: data.names[VALUE], column: VALUE, min: 0, max: 1 };
    // If a setting's values are words, replace each word with its position on the axis.
    for (const { column, words } of this.axes.filter(axis => axis.words))
      this.columns[column] = this.columns[column].map(word => place(words, word));
    for (const axis of this.axes.filter(axis => axis.words))
      Object.assign(axis, { min: 0, max: axis.words.length - 1, log: false });
    this.stretch();
    this.conditions = [];
    this.lit = -1;
    /** Rows that have a rank, best first. */
    this.ranking = [];
    this.rank([...this.columns[TRIAL].keys()]);
    this.choose('');
  }

  get count() {
    return this.columns[TRIAL].length;
  }

  at(column, row) {
    return this.columns[column][row];
  }

  state(row) {
    return this.states[this.at(STATE, row)];
  }

  /** Formats a value of a column. */
  text(column, value, write) {
    const axis = this.axes.find(one => one.column === column);
    return value == null ? '–' : axis?.words ? axis.words[value] : write(value);
  }

  /** Extends each axis to include all trials. Some values are outside of the search space, because it was changed. */
  stretch() {
    for (const axis of this.axes) {
      if (axis.words) {
        axis.max = axis.words.length - 1;
        continue;
      }
      for (const value of this.columns[axis.column]) {
        if (value == null) continue;
        axis.min = Math.min(axis.min, value);
        axis.max = Math.max(axis.max, value);
      }
      axis.log &&= axis.min > 0;
    }
  }

  /** Adds new rows and updates changed ones. */
  take(rows) {
    const places = new Map(this.columns[TRIAL].map((trial, row) => [trial, row]));
    const changed = [];
    let ended = false;
    for (const row of rows) {
      const at = places.get(row[TRIAL]) ?? this.count;
      changed.push(at);
      ended ||= this.at(STATE, at) !== row[STATE];
      row.forEach((value, column) => {
        const words = this.axes.find(axis => axis.column === column)?.words;
        this.columns[column][at] = words ? place(words, value) : value;
      });
    }
    this.stretch();
    this.rank(changed);
    this.choose(this.query);
    return ended;
  }

  /** Moves changed rows to their rank. The other rows keep their relative order. */
  rank(changed) {
    const ranks = this.columns.at(-1),
      isNew = new Set(changed),
      kept = this.ranking.filter(row => !isNew.has(row)),
      ranking = [];
    let next = 0;
    for (const row of changed.filter(row => ranks[row] != null).sort((a, b) => ranks[a] - ranks[b])) {
      while (next < kept.length && ranking.length < ranks[row] - 1) ranking.push(kept[next++]);
      ranking.push(row);
    }
    this.ranking = [...ranking, ...kept.slice(next)];
    const order = this.orderByValue();
    /** Each row's place among the trials, by its own value. Null if it has no rank. */
    this.place = new Array(this.count).fill(null);
    order.forEach((row, i) => {
      this.place[row] = i;
    });
    this.findComparable(order);
  }

  /**
   * Returns the ranked rows: the finished ones by their own values, and then the others by rank. Charts and colours show single values, whereas a
   * rank can come from the mean over seeds, or from several goals.
   */
  orderByValue() {
    const isFinished = row => this.state(row) === 'succeeded';
    return [
      ...this.ranking.filter(isFinished).sort((a, b) => this.score(a) - this.score(b)),
      ...this.ranking.filter(row => !isFinished(row)),
    ];
  }

  /** Returns a trial's value, with the sign that makes lower values better. */
  score(row) {
    return this.higherIsBetter ? -this.at(VALUE, row) : this.at(VALUE, row);
  }

  /** Finds the trials whose values can be compared. Until a trial has finished, running trials give a first impression. */
  findComparable(ranked) {
    const finished = ranked.filter(row => this.state(row) === 'succeeded'),
      values = this.columns[VALUE];
    this.hasFinished = finished.length > 0;
    /** Rows whose values can be compared. That isn't possible if they were measured at different steps. */
    this.comparable = new Set(this.hasFinished ? finished : ranked);
    const order = this.hasFinished ? ranked.filter(row => this.state(row) !== 'running') : ranked;
    /** Share of the other trials that are worse than this one, from 0 to 1. Null for running trials as soon as another trial has finished. */
    this.percentile = new Array(this.count).fill(null);
    order.forEach((row, i) => {
      this.percentile[row] = order.length > 1 ? 1 - i / (order.length - 1) : 1;
    });
    const reached = [...this.comparable].map(row => values[row]);
    Object.assign(this.outcome, {
      min: reached.reduce((a, b) => Math.min(a, b), reached[0] ?? 0),
      max: reached.reduce((a, b) => Math.max(a, b), reached[0] ?? 1),
    });
  }

  /** Returns a trial's colour, from 0 (worst) to 63 (best). With few trials, avoids the palest colours. */
  tone(row) {
    const percentile = this.percentile[row] ?? 0;
    return Math.round(63 * (this.comparable.size < 30 ? 0.3 + 0.7 * percentile : percentile));
  }

  /** Filters by words such as tau:0.3..0.5, diversity_loss:divco, failed or 17. Returns the words that it doesn't understand. */
  choose(query) {
    this.query = query;
    const words = query.trim().split(/\s+/).filter(Boolean),
      conditions = words.map(word => this.condition(word));
    const holds = conditions.filter(Boolean);
    /** Rows that match the filter. */
    this.shown = [...this.columns[TRIAL].keys()].filter(row => holds.every(holds => holds(row)));
    /** Rows that match the filter and have a percentile, worst first, so that the best are drawn last and on top. */
    this.drawn = this.shown
      .filter(row => this.percentile[row] != null)
      .sort((a, b) => this.percentile[a] - this.percentile[b]);
    /** The rows of `drawn` whose values can be compared. */
    this.compared = this.drawn.filter(row => this.comparable.has(row));
    this.dispatchEvent(new Event('shown'));
    return words.filter((_, i) => !conditions[i]);
  }

  /** Returns the range selected on an axis as [from, to]. Null if there is none. */
  range(name) {
    const word = this.query.split(/\s+/).find(word => word.startsWith(`${name}:`)),
      [, from, to] = RANGE.exec(word?.slice(name.length + 1) ?? '') ?? [];
    return word && from !== undefined ? [from === '' ? -Infinity : +from, to === '' ? Infinity : +to] : null;
  }

  /** Highlights a row in all charts and the table. -1 for none. */
  light(row) {
    if (row === this.lit) return;
    this.lit = row;
    this.dispatchEvent(new Event('lit'));
  }

  condition(word) {
    const state = this.states.findIndex(name => name.split(' ').includes(word));
    if (state >= 0) return row => this.at(STATE, row) === state;
    if (/^\d+$/.test(word)) return row => this.at(TRIAL, row) === +word;
    const [name, text] = word.split(/:(.*)/s),
      column = this.axes.find(axis => axis.name === name)?.column ?? this.names.indexOf(name);
    if (column < 0 || !text) return null;
    const words = this.axes.find(axis => axis.column === column)?.words;
    const [, from, to] = RANGE.exec(text) ?? [, text, text];
    if (words && from === text) return row => words[this.at(column, row)] === text;
    const [low, high] = [from === '' ? -Infinity : +from, to === '' ? Infinity : +to];
    if (Number.isNaN(low) || Number.isNaN(high)) return null;
    return row => this.at(column, row) != null && this.at(column, row) >= low && this.at(column, row) <= high;
  }
}

const RANGE = /^(-?[\d.]*?(?:e[-+]?\d+)?)\.\.(-?[\d.]*(?:e[-+]?\d+)?)$/;
/** Returns a word's position on its axis. Words that the search space no longer has are added at the end. */
function place(words, word) {
  if (word == null) return null;
  if (!words.includes(word)) words.push(word);
  return words.indexOf(word);
}
