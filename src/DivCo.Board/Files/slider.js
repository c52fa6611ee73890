// The pictures of TrialCard.razor, and the slider below the cards. It has a stop for each step with a picture, and a last one for the step of each trial's value.
import { readView, writeView } from './address.js';
import { element } from './draw.js';
import { formatGoal, readNumber } from './format.js';
import { load } from './live.js';
import { locatePicture, showPicture } from './pictures.js';

/** Returns the steps in an element's data-steps. */
export const readSteps = ({ dataset }) => dataset.steps.split(',').filter(Boolean).map(Number);

/** Returns a function to call at first and after each update. `notify` gets the `steps` of each card, and the `step` that it shows. */
export function stepSlider(notify = () => {}) {
  const slider = document.getElementById('step'),
    listCards = () => [...document.querySelectorAll('.trial-card')];
  const values = new WeakMap();
  let stops = [],
    chosen = +readView('pictures') || null;

  /** Returns the goal's values at the steps of a card's pictures. */
  function loadValues(card) {
    const version = `${card.dataset.steps} ${card.querySelector('.own').textContent}`;
    if (values.get(card)?.version !== version)
      values.set(card, { version, loading: load(`sweeps/${card.dataset.trial}/values`) });
    return values.get(card).loading;
  }

  /** Shows the value of another step in place of the card's own. */
  async function showValue(card, step) {
    const other = card.querySelector('.other');
    if (step === undefined || step === +card.dataset.best) return other.replaceChildren();
    if (other.lastChild?.textContent !== `at step ${step}`)
      other.replaceChildren(element('span', { className: 'value' }, '…'), ' ', element('small', {}, `at step ${step}`));
    const value = other.firstChild;
    value.textContent = formatGoal(readNumber((await loadValues(card))[step]), 'distance' in card.dataset);
  }

  async function showCard(card) {
    const steps = readSteps(card),
      limit = chosen ?? +(card.dataset.best ?? Infinity),
      step = steps.findLast(step => step <= limit) ?? steps[0];
    showValue(card, chosen === null ? undefined : step);
    if (step !== undefined)
      await showPicture(card.querySelector('img'), locatePicture(card.dataset.trial, step, '/thumbnail'));
    return { steps, step };
  }

  async function show() {
    const warning = listCards().every(card => readSteps(card).includes(chosen)) ? '' : ', if available';
    const label = chosen === null ? "each trial's result" : `step ${chosen}${warning}`;
    slider.ariaValueText = slider.nextElementSibling.value = label;
    return notify(await Promise.all(listCards().map(showCard)));
  }

  slider.oninput = () => {
    chosen = stops[slider.value] ?? null;
    writeView({ pictures: chosen });
    show();
  };
  return () => {
    stops = [...new Set(listCards().flatMap(readSteps))].sort((a, b) => a - b);
    slider.parentElement.hidden = stops.length < 2;
    slider.max = stops.length;
    slider.value = chosen === null ? stops.length : stops.findLastIndex(step => step <= chosen);
    return show();
  };
}
