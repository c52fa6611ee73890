// The trials of a sweep, for the charts and the table. TrialColumns.cs sends them.
import { parseFilter, matchAll } from './filter.js';
import { formatGoal, formatSetting, precise, readNumber, span } from './format.js';
import { findRange } from './range.js';

/** A column has a `name`, and the functions `read` and `format`, which return a trial's number and text. */
function createColumn(name, read, write = precise, more = {}) {
  return { name, read, format: trial => write(read(trial)), ...more };
}

/** Returns a column whose values are words. A trial's number is the position of its word. */
function createWordColumn(name, words, readWord) {
  const read = trial => (readWord(trial) == null ? null : words.indexOf(readWord(trial)));
  return createColumn(name, read, position => words[position] ?? '–', { words });
}

const isFinished = trial => trial.state === 'succeeded';

/** Sends the event `shown` when the trials or the filter have changed, and `lit` when another trial is highlighted. */
export class Trials extends EventTarget {
  /** All trials, by index. */
  all = [];
  /** The columns of the searched settings. They also have the `min`, `max` and `log` of an axis. */
  axes = [];
  /** The highlighted trial. Null if there is none. */
  lit = null;
  hasMoreMetrics = false;
  #byIndex = new Map();
  #metrics = new Map();
  #ranking = [];
  #query = '';

  constructor(data) {
    super();
    const { name, isDistance } = data.goal;
    this.goal = createColumn(
      name,
      trial => trial.value,
      value => formatGoal(value, isDistance),
      data.goal,
    );
    this.number = createColumn('trial', trial => trial.index);
    this.state = createWordColumn('state', data.states, trial => trial.state);
    this.progress = [
      createColumn('result step', trial => trial.resultStep),
      createColumn('step', trial => trial.step),
      createColumn('time', trial => trial.time, span),
    ];
    this.take(data);
  }

  get columns() {
    return [this.number, this.state, this.goal, ...this.axes, ...this.progress, ...this.#metrics.values()];
  }

  find(index) {
    return this.#byIndex.get(index);
  }

  /** Adds new trials and columns, and updates changed trials. */
  take({ revision, fields, settings, metrics, hasMoreMetrics }) {
    this.revision = revision;
    this.hasMoreMetrics ||= hasMoreMetrics;
    const changed = fields.index.map((index, row) => {
      const trial = this.find(index) ?? {};
      for (const name in fields) trial[name] = fields[name][row];
      trial.value = readNumber(trial.value);
      trial.settings = new Map(settings.map(({ name, values }) => [name, values[row]]));
      trial.metrics = new Map(metrics.map(({ name, values }) => [name, readNumber(values[row])]));
      this.#byIndex.set(index, trial);
      return trial;
    });
    this.all = [...this.#byIndex.values()].sort((a, b) => a.index - b.index);
    settings.forEach(setting => this.#takeSetting(setting));
    for (const { name, hint } of metrics.filter(({ name }) => !this.#metrics.has(name))) {
      const isTaken = this.columns.some(column => column.name === name),
        read = trial => trial.metrics.get(name) ?? null;
      this.#metrics.set(name, createColumn(isTaken ? `metrics.${name}` : name, read, precise, { hint }));
    }
    this.#takeRanks(changed);
    this.choose(this.#query);
  }

  #takeSetting({ name, hint, axis, spellings, values }) {
    let column = this.axes.find(one => one.name === name);
    if (!column) {
      for (const other of this.columns.filter(other => other.name === name)) other.name = `trial.${name}`;
      const read = trial => trial.settings.get(name) ?? null;
      const write = value => column.spellings.get(value) ?? formatSetting(value);
      column = axis.words ? createWordColumn(name, axis.words, read) : createColumn(name, read, write);
      this.axes.push(
        Object.assign(column, { hint, min: axis.min, max: axis.max, log: axis.log, spellings: new Map() }),
      );
    }
    for (const [value, text] of spellings) column.spellings.set(value, text);

    // Some values are outside of the search space, because it was changed.
    const given = values.filter(value => value !== null);
    if (column.words) {
      column.words.push(...new Set(given.filter(word => !column.words.includes(word))));
      Object.assign(column, { min: 0, max: column.words.length - 1, log: false });
      return;
    }
    column.min = given.reduce((a, b) => Math.min(a, b), column.min);
    column.max = given.reduce((a, b) => Math.max(a, b), column.max);
    column.log &&= column.min > 0;
  }

  /** Moves changed trials to the rank that the server gave them. The other trials keep their relative order. */
  #takeRanks(changed) {
    const isNew = new Set(changed),
      kept = this.#ranking.filter(trial => !isNew.has(trial)),
      ranking = [];
    let next = 0;
    for (const trial of changed.filter(trial => trial.rank !== null).sort((a, b) => a.rank - b.rank)) {
      while (next < kept.length && ranking.length < trial.rank - 1) ranking.push(kept[next++]);
      ranking.push(trial);
    }
    this.#ranking = [...ranking, ...kept.slice(next)];
    /** Each ranked trial's place, from 0. */
    this.places = new Map(this.#ranking.map((trial, place) => [trial, place]));
    this.#findComparable(this.#ranking);
  }

  /** True for the sweep's best trial, if it has several. */
  isBest(trial) {
    return this.all.length > 1 && this.places.get(trial) === 0;
  }

  /** Returns a trial's value, with the sign that makes lower values better. */
  score(trial) {
    return trial.value * this.goal.worseSide;
  }

  /** Finds the trials whose values can be compared. Until a trial has finished, running trials give a first impression. */
  #findComparable(ranked) {
    this.hasFinished = ranked.some(isFinished);
    this.comparable = new Set(this.hasFinished ? ranked.filter(isFinished) : ranked);
    const order = this.hasFinished ? ranked.filter(trial => trial.state !== 'running') : ranked;
    /** Share of the other trials that are worse than a trial, from 0 to 1. Running trials have none as soon as another trial has finished. */
    this.percentiles = new Map(order.map((trial, i) => [trial, 1 - i / Math.max(1, order.length - 1)]));
    const values = [...this.comparable].map(trial => [trial.value]);
    [this.goal.min, this.goal.max] = findRange(values, false, this.goal.worseSide) ?? [0, 1];
  }

  /** Returns a trial's colour, from 0 (worst) to 63 (best). With few trials, avoids the palest colours. */
  tone(trial) {
    const percentile = this.percentiles.get(trial) ?? 0;
    return Math.round(63 * (this.comparable.size < 30 ? 0.3 + 0.7 * percentile : percentile));
  }

  /** Applies the text of a filter. */
  choose(query) {
    this.#query = query;
    this.terms = parseFilter(query, this);
    /** The trials that match the filter. */
    this.shown = this.all.filter(matchAll(this.terms));
    /** Those of them that have a percentile, worst first, so that the best are drawn last and on top. */
    this.drawn = this.shown
      .filter(trial => this.percentiles.has(trial))
      .sort((a, b) => this.percentiles.get(a) - this.percentiles.get(b));
    /** The trials of `drawn` whose values can be compared. */
    this.compared = this.drawn.filter(trial => this.comparable.has(trial));
    /** The shown trials that have no rank, because something has gone wrong. */
    this.failed = this.shown.filter(trial => trial.failure && !this.places.has(trial));
    this.dispatchEvent(new Event('shown'));
  }

  /** Returns the pairs of name and text for a trial's tooltip. */
  describe(trial, columns) {
    const state = trial.tags.length ? [['state', trial.tags.join(', ')]] : [],
      label = column =>
        column === this.goal && trial.resultStep !== null ? `${column.name} at step ${trial.resultStep}` : column.name;
    return [['trial', String(trial.index)], ...state, ...columns.map(column => [label(column), column.format(trial)])];
  }

  /** Highlights a trial in all charts and the table. Null for none. */
  light(trial) {
    if (trial === this.lit) return;
    this.lit = trial;
    this.dispatchEvent(new Event('lit'));
  }
}
