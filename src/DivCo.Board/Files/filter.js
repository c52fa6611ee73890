// The filter of a sweep's page. It reads what the page writes or shows: tau:0.3..0.5, width=8, trial 17, cut short, and so on.
// Names and values may have spaces and colons, so it looks for those that the sweep has, the longest first.
import { parseNumber } from './format.js';

const TIME = /^\d+ (?:h \d+ min|min \d+ s|s)(?=\s|$)/,
  WORD = /^\S*?(?=,?(?:\s|$))/,
  RANGE = /^(.*?)\.\.(.*)$/;

/** Returns the longest of some texts with which the filter goes on. */
function findLongest(texts, rest, followedBy = /^,?(\s|$)/) {
  const found = texts.filter(text => rest.startsWith(text) && followedBy.test(rest.slice(text.length)));
  return found.sort((a, b) => b.length - a.length)[0];
}

/** A trial is in a range if its exact value is, or the rounded one that the page shows. */
function isWithin(column, trial, [low, high]) {
  const value = column.read(trial),
    holds = number => number >= low && number <= high;
  return value !== null && (holds(value) || (!column.words && holds(parseNumber(column.format(trial)))));
}

/** Reads a value or a range of a column. Null if there is none. */
function readValue(column, rest) {
  const word = findLongest([...(column.words ?? []), 'NaN', '–'], rest) ?? TIME.exec(rest)?.[0];
  if (word !== undefined) {
    const position = column.words?.indexOf(word) ?? -1,
      range = position < 0 ? null : [position - 0.1, position + 0.1];
    return { text: word, column, range, isChoice: true, holds: trial => column.format(trial) === word };
  }

  const [text] = WORD.exec(rest),
    ends = RANGE.exec(text);
  const range = ends
    ? [parseNumber(ends[1] || '-∞'), parseNumber(ends[2] || '∞')]
    : [parseNumber(text), parseNumber(text)];
  if (!text || column.words || range.some(Number.isNaN)) return null;
  return { text, column, range, isChoice: !ends, holds: trial => isWithin(column, trial, range) };
}

/** Reads a column's name with its value. Null if there is none. */
function readNamed(rest, columns) {
  const named = new Map(
    columns.flatMap(column => [column.title ?? column.name, column.name].map(name => [name, column])),
  );
  const name = findLongest([...named.keys()], rest, /^[:= ]/);
  if (name === undefined) return null;
  const start = name + /^ *[:=]? */.exec(rest.slice(name.length))[0],
    term = readValue(named.get(name), rest.slice(start.length));
  return term && { ...term, text: start + term.text };
}

/** Reads a word without a name: a state, a tag such as "diverged", a trial's number, or a value of the goal. */
function readBare(rest, trials) {
  const tag = findLongest(['baseline', 'diverged', 'collapsed', 'deleted', 'inexact', 'NaN'], rest),
    meant = tag === 'NaN' ? ['NaN', 'diverged'] : [tag];
  if (tag) return { text: tag, holds: trial => trial.tags.some(own => meant.includes(own)) };
  const isWhole = /^\d+(\.\.\d+)?$/.test(WORD.exec(rest)[0]);
  return readValue(trials.state, rest) ?? readValue(isWhole ? trials.number : trials.goal, rest);
}

/** Splits a filter into terms. Each has its `text`. Those that it understands have a function `holds`, and perhaps a `column` and a `range`. */
export function parseFilter(query, trials) {
  const terms = [];
  let listed = null;
  for (let rest = query.trim(); rest;) {
    const named = readNamed(rest, trials.columns) ?? (listed && readValue(listed, rest)),
      term = named ?? readBare(rest, trials) ?? { text: /^\S+/.exec(rest)[0] };
    terms.push(term);
    rest = rest.slice(term.text.length);
    // After a comma, a value without a name belongs to the same column, as in lr=0.1, 0.06.
    listed = rest.startsWith(',') ? named?.column : null;
    rest = rest.replace(/^,?\s*/, '');
  }
  return terms;
}

/** Returns a function that tests a trial. All terms must hold, but of several single values of a column, one is enough. */
export function matchAll(terms) {
  const known = terms.filter(term => term.holds),
    groups = [...Map.groupBy(known, term => (term.isChoice ? term.column : term)).values()];
  return trial => groups.every(group => group.some(term => term.holds(trial)));
}

/** Returns the terms for a range of an axis. Null means no limit. */
export function writeRange(axis, from, to) {
  if (from === null && to === null) return [];
  if (axis.words)
    return axis.words.filter((_, i) => i >= (from ?? i) && i <= (to ?? i)).map(word => `${axis.name}:${word}`);

  // A narrow axis, such as from 0.9999 to 1, needs more digits.
  const narrowness = Math.log10(Math.abs(axis.max) / (axis.max - axis.min)) || 0,
    digits = 3 + Math.max(0, Math.min(9, Math.floor(narrowness)));
  const write = value => (value === null ? '' : +value.toPrecision(digits));
  return [`${axis.name}:${write(from)}..${write(to)}`];
}
