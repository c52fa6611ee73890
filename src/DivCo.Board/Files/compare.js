// The comparison page. Each chart shows a metric of all trials, with one colour per trial. One row of the data is shown with the samples of all trials.
import { readView } from './address.js';
import { curves } from './curves.js';
import { assignHues } from './draw.js';
import { listen, onUpdate } from './live.js';
import { rowCard } from './rows.js';
import { stepSlider } from './slider.js';

const cards = [...document.querySelectorAll('.trial-card')];

if (cards.length) {
  const hues = assignHues(
    cards.map(card => +card.dataset.trial.split('/')[1]),
    readView('hues')?.split(','),
  );
  cards.forEach((card, i) => {
    card.querySelector('i').style.background = `var(--${hues[i]})`;
  });
  const charts = curves({ hasLegend: true }),
    panels = cards.map(({ dataset }) => ({ trial: dataset.trial, title: dataset.label, steps: [] })),
    row = rowCard(panels);
  const showPictures = stepSlider(shown => {
    panels.forEach((panel, i) => {
      // Keep a step that the user has chosen for one panel, until the card's picture changes.
      if (panel.cardStep !== shown[i].step) panel.step = panel.cardStep = shown[i].step;
      panel.steps = shown[i].steps;
    });
    return row.draw();
  });
  const describe = ({ dataset: { trial, label, tags, failure } }, i) => ({
    id: trial,
    label,
    tags,
    failure,
    hue: hues[i],
  });
  await onUpdate(() => Promise.all([charts.show(cards.map(describe)), showPictures()]));
  listen(charts.query);
}
