// The chart of a sweep's best value so far, in the order in which the trials ended.
import { dotChart } from './dots.js';

export function history(plot, trials, { open }) {
  let positions = new Map();
  const axis = { min: 1, max: 2, ticks: { whole: true }, read: trial => positions.get(trial) };

  function listStairs() {
    const steps = [];
    let best = null;
    for (const trial of trials.compared.toSorted((a, b) => axis.read(a) - axis.read(b))) {
      if (best && trials.score(trial) >= trials.score(best)) continue;
      if (best) steps.push([axis.read(trial), best.value]);
      steps.push([axis.read(trial), trial.value]);
      best = trial;
    }
    return best ? [...steps, [axis.max, best.value]] : [];
  }

  const draw = dotChart(plot, trials, axis, {
    label: 'Best so far',
    columns: [trials.goal],
    listLine: listStairs,
    open,
  });
  trials.addEventListener('shown', () => {
    const findEnd = trial => trial.endedAfter ?? Number.MAX_VALUE,
      isUnstarted = trial => trial.state === 'queued' && trial.step === 0;
    const order = trials.all.filter(trial => !isUnstarted(trial)).sort((a, b) => findEnd(a) - findEnd(b));
    positions = new Map(order.map((trial, i) => [trial, i + 1]));
    axis.max = Math.max(2, order.length);
    draw();
  });
}
