// The range of a value axis. It leaves out what has diverged, because that would flatten everything else.

const LINEAR_REACH = 100,
  LOG_REACH = 1e6;

const findMax = numbers => numbers.reduce((a, b) => Math.max(a, b), -Infinity);
const findMin = numbers => numbers.reduce((a, b) => Math.min(a, b), Infinity);

/** Returns the size of a trial's values while it was still healthy: the largest in its first quarter, before any leap. */
function findUsualSize(values, reach) {
  let size = 0;
  for (const value of values.slice(0, Math.ceil(values.length / 4)).map(Math.abs)) {
    if (size > 0 && value > Math.max(1, size * reach)) break;
    size = Math.max(size, value);
  }
  return size;
}

/** Returns the usual size of the median trial. If most trials have diverged at once, returns the largest size before the leap to theirs. */
function findCommonSize(lists, reach) {
  const sizes = lists
    .map(values => findUsualSize(values, reach))
    .filter(size => size > 0)
    .sort((a, b) => a - b);
  const lowerHalf = sizes.slice(0, (sizes.length + 1) >> 1);
  return lowerHalf.find((size, i) => !(lowerHalf[i + 1] <= Math.max(1, size * reach))) ?? Infinity;
}

/**
 * Returns the lowest and the highest value to draw. Null if there is none.
 * @param lists The values of each trial, by step.
 * @param worseSide 1 if higher values are worse, -1 if lower ones are, and 0 if that isn't known. A good value is never left out.
 */
export function findRange(lists, isLog, worseSide = 0) {
  const kept = lists
    .map(values => values.filter(value => Number.isFinite(value) && (!isLog || value > 0)))
    .filter(values => values.length);
  if (!kept.length) return null;
  const reach = isLog ? LOG_REACH : LINEAR_REACH,
    size = findCommonSize(kept, reach);
  const measure = value => (value * worseSide < 0 ? 0 : Math.abs(value));
  const peaks = kept.map(values => findMax(values.map(measure)));

  // Values up to 1 never count as diverged. They're rates, shares and small losses, which may differ by any factor.
  const ceiling = findMax([2 * size, ...peaks.filter(peak => peak <= Math.max(1, size * reach))]);
  const drawn = kept.flat().filter(value => measure(value) <= ceiling);

  // A loss that fell to 1e-30 would squeeze the other values of a logarithmic axis together too.
  const floor = isLog ? findMin(kept.map(findMax)) / LOG_REACH : -Infinity,
    high = findMax(drawn);
  return [Math.min(high, Math.max(floor, findMin(drawn))), high];
}
