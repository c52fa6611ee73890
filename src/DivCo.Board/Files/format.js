// Numbers and times as text, and back.

const tidy = text => text.replace('+', '').replaceAll('-', '−');

/** Formats a round number for an axis. */
export function short(value, digits = 12) {
  const size = Math.abs(value),
    rounded = +value.toPrecision(digits);
  return tidy(size !== 0 && (size >= 1e5 || size < 1e-3) ? rounded.toExponential() : String(rounded));
}

/** Formats a value like DisplayText.Number. */
export function precise(value, digits = 4) {
  if (value == null) return '–';
  if (!Number.isFinite(value)) return tidy(String(value).replace('Infinity', '∞'));
  if (Number.isInteger(value) && Math.abs(value) < 1e9) return tidy(String(value));
  const rounded = +value.toPrecision(digits),
    size = Math.abs(rounded);
  return tidy(size >= 1e-4 && size < 1e6 ? String(rounded) : rounded.toExponential());
}

/** Formats a setting that the server has rounded, like ValueDigits.FormatSetting. */
export const formatSetting = value => (Number.isSafeInteger(value) ? tidy(String(value)) : precise(value, 12));

/** Formats a value of the goal like DisplayText.Metric, with the digits that the server has chosen for the page. */
export function formatGoal(value, isDistance) {
  if (isDistance && Number.isFinite(value)) return tidy(value.toFixed(2).replace('-0.00', '0.00'));
  return precise(value, +document.getElementById('main').dataset.digits);
}

/** Formats whole seconds. */
export function span(seconds) {
  if (seconds == null) return '–';
  if (seconds >= 3600) return `${Math.floor(seconds / 3600)} h ${Math.floor(seconds / 60) % 60} min`;
  return seconds >= 60 ? `${Math.floor(seconds / 60)} min ${seconds % 60} s` : `${seconds} s`;
}

/** Formats a count with thin spaces between thousands. */
export const formatCount = number => number.toLocaleString('en').replaceAll(',', '\u202f');

/** Parses a number that a page shows or a user types. NaN for any other text. */
export const parseNumber = text => Number(text.replaceAll('−', '-').replace('∞', 'Infinity'));

/** Converts a value from the server, which sends NaN and infinity as strings. */
export const readNumber = value => (value == null ? null : Number(value));
