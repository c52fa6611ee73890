// Shows which settings matter. Each setting has a chart with the results of all trials. A percentage says how much of the results' variance this
// setting explains by itself.
import { dotChart } from './dots.js';
import { element } from './draw.js';
import { placeChildren } from './morph.js';

const LEAST = 8,
  ENOUGH = 30;

/**
 * Returns the result of each trial that says something about the settings. The repeats of confirm only have the settings of two other trials.
 * The values of pruned trials are from earlier steps, and leaving them out would hide the bad settings. So if there are any, ranks count.
 */
function listResults(trials) {
  const searched = trials.drawn.filter(trial => !trial.isRepeat && (trials.comparable.has(trial) || trial.isPruned)),
    isByRank = searched.some(trial => trial.isPruned);
  // A diverged trial counts as the worst of the others, or it would be all of the variance.
  const clamp = value => Math.max(trials.goal.min, Math.min(trials.goal.max, value));
  return { isByRank, results: new Map(searched.map((trial, place) => [trial, isByRank ? place : clamp(trial.value)])) };
}

/**
 * Returns how much of the results' variance a setting explains, and the median result for each range of the setting's values. This is a one-way analysis
 * of variance over bins with the same number of trials. It subtracts what a setting without any effect would explain by chance.
 * @returns Null if there are too few trials.
 */
export function explain(trials, axis) {
  const { results, isByRank } = listResults(trials);
  const order = [...results.keys()]
      .filter(trial => axis.read(trial) !== null)
      .sort((a, b) => axis.read(a) - axis.read(b)),
    count = order.length;
  if (count < LEAST || !trials.hasFinished) return null;
  const valueOf = trial => results.get(trial);
  const mean = order.reduce((sum, trial) => sum + valueOf(trial), 0) / count;
  const bins = split(axis, order);
  let [between, total] = [0, 0];
  const line = bins.map(bin => {
    const values = bin.map(valueOf).sort((a, b) => a - b),
      own = values.reduce((sum, value) => sum + value, 0) / values.length;
    between += values.length * (own - mean) ** 2;
    total += values.reduce((sum, value) => sum + (value - mean) ** 2, 0);
    return [axis.read(bin[bin.length >> 1]), (values[values.length >> 1] + values[(values.length - 1) >> 1]) / 2];
  });
  const within = (total - between) / Math.max(1, count - bins.length);
  return {
    share: total > 0 ? Math.max(0, (between - (bins.length - 1) * within) / total) : 0,
    line: isByRank ? [] : line,
  };
}

/** Splits trials into bins. Equal values stay together, so a setting with few values gets one bin per value. */
function split(axis, order) {
  const most = Math.max(4, Math.min(20, Math.round(Math.sqrt(order.length) / 2))),
    size = order.length / most,
    bins = [];
  const few = new Set(order.map(axis.read)).size <= most;
  for (const trial of order) {
    const bin = bins.at(-1),
      isNew = !bin || (few ? axis.read(bin[0]) !== axis.read(trial) : bins.length < most && bin.length >= size);
    if (isNew) bins.push([trial]);
    else bin.push(trial);
  }
  return bins;
}

export function slices(place, card, trials, { open }) {
  const cells = [];

  function createCell(axis) {
    const meter = element('meter', { max: 1, ariaLabel: `Variance explained by ${axis.name}` }),
      share = element('b', { className: 'share' }),
      plot = element('div', { className: 'plot' });
    const caption = element('figcaption', {}, element('b', {}, axis.name), meter, share);
    let found = null;
    if (axis.words) axis.ticks = { whole: true, label: tick => axis.words[tick] ?? '' };
    const draw = dotChart(plot, trials, axis, {
      label: `Results by ${axis.name}`,
      columns: [axis, trials.goal],
      listLine: () => (found && !axis.words && trials.compared.length >= ENOUGH ? found.line : []),
      open,
    });
    return {
      figure: element('figure', {}, caption, plot),
      update() {
        found = explain(trials, axis);
        meter.hidden = !found;
        meter.value = found?.share ?? 0;
        share.textContent = found ? `${Math.round(found.share * 100)} %` : '';
        draw();
        return found?.share ?? 0;
      },
    };
  }

  /** Updates the charts and sorts them by importance. Doesn't sort while the pointer is over them, so that they don't move away from it. */
  function update() {
    cells.push(...trials.axes.slice(cells.length).map(createCell));
    const shares = new Map(cells.map(one => [one, one.update()])),
      { results, isByRank } = listResults(trials),
      count = results.size;
    const explained = card.querySelector('#explained');
    explained.textContent = isByRank ? 'the ranks' : explained.dataset.goal;
    const hasEnough = count >= LEAST,
      hasEffect = Math.max(...shares.values()) >= 0.005;
    card.hidden = !cells.length;
    place.hidden = !count;

    const [tooFew, result] = card.querySelectorAll('header p'),
      [meaning, noEffect] = result.children;
    tooFew.hidden = hasEnough;
    tooFew.firstElementChild.textContent = `${count === 1 ? '1 trial is' : `${count} trials are`} too few to show which setting matters: ${LEAST} trials give a first estimate, and ${ENOUGH} a reliable one`;
    result.hidden = !hasEnough;
    meaning.hidden = !hasEffect;
    const pruned = isByRank ? ', including pruned ones; the dots are those that finished' : '';
    meaning.lastElementChild.textContent =
      count < ENOUGH || isByRank
        ? `${count < ENOUGH ? 'a first estimate, ' : ''}from ${count} trials${pruned}`
        : 'the line is the median';
    noEffect.hidden = hasEffect;
    noEffect.textContent = `no setting has a clear effect in ${count} trials: ${count < ENOUGH ? `with ${ENOUGH} trials, the chart is more reliable` : 'within these ranges, none matters much'}`;
    const figures = cells.toSorted((a, b) => shares.get(b) - shares.get(a)).map(one => one.figure);
    if (!place.matches(':hover')) placeChildren(place, figures);
  }
  trials.addEventListener('shown', update);
}
