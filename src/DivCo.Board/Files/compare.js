// The comparison page. Each chart shows a metric of all trials, with one colour per trial. One row of the data is shown with the samples of all trials.
import { listen } from './live.js';
import { HUES } from './draw.js';
import { curves } from './curves.js';
import { rowCard } from './rows.js';
import { stepSlider } from './slider.js';

const list = document.getElementById('compared');

if (list) {
  const ids = list.dataset.trials.split(','),
    isOneSweep = new Set(ids.map(id => id.split('/')[0])).size === 1;
  const name = id => (isOneSweep ? `trial ${id.split('/')[1]}` : id);
  list.querySelectorAll('h2 > i').forEach((mark, i) => {
    mark.style.background = `var(--${HUES[i]})`;
  });
  const drawn = curves().show(ids.map((id, i) => ({ id, label: name(id), hue: HUES[i] })));
  const panels = [...list.querySelectorAll('img')].map(image => {
    const { trial, steps } = image.dataset;
    return { trial, title: name(trial), image, steps: steps.split(',').map(Number) };
  });
  const showCards = stepSlider(rowCard(panels).draw);
  await showCards(panels);
  await drawn;
}
listen();
document.body.dataset.ready = '';
