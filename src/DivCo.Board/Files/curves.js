// The card of CurvesCard.razor: a chart for each metric, with a curve for each trial. Sweeps, trials and comparisons all open with it.
import { keepAxes, readView, writeView } from './address.js';
import { load, on, reconnect } from './live.js';
import { morphChildren, placeChildren } from './morph.js';
import { element } from './draw.js';
import { AXES, chart } from './chart.js';

// TrialCurves has the same numbers.
const MOST_CHARTS = 12,
  MOST_TRIALS_PER_REQUEST = 16;
const MOST_KEPT_TRIALS = 400;
const find = id => document.getElementById(id);

/**
 * Fills the card. Call `show` with the trials to draw, the most important first. Each has an `id`, a `label`, and a `hue` unless it's grey.
 * A trial with a hue is in the legend, with its `value`, that value's `step`, `tags` and `details`. `failure` is a word if something has gone wrong.
 * Add `query()` to the address of the page's event stream.
 * @param hooks `hasLegend` is true for several trials. `decorate` draws below the curves, and `explain` adds to the tooltip. `light` and `choose` get the trial under the pointer.
 */
export function curves(hooks = {}) {
  const card = find('curves-card'),
    [search, pages, smoothing, log, by] = ['find', 'pages', 'smoothing', 'log', 'by'].map(find),
    [range, previous, next] = pages.children;
  const loaded = new Map(),
    groups = new Map();
  let trials = [],
    charts = new Map(),
    asked = [],
    first = Math.max(0, +readView('from') || 0),
    loading = Promise.resolve();

  const view = {
    ...hooks,
    pointed: null,
    lit: null,
    listTrials: () =>
      trials.filter(({ id }) => loaded.has(id)).map(trial => ({ ...trial, data: loaded.get(trial.id) })),
    /** Returns the end of the horizontal axis, which all charts share. */
    findEnd() {
      const ends = view
        .listTrials()
        .flatMap(({ data }) =>
          [...data.curves.values()]
            .map(({ points, gaps }) => Math.max(points.at(-1)?.[0] ?? 0, gaps.at(-1) ?? 0))
            .map(step => AXES[view.by].place(data, step)),
        );
      return Math.max(0, ...ends) || 1;
    },
    point(place, id) {
      view.pointed = place;
      light(id);
      hooks.light?.(id);
    },
  };

  function light(id) {
    view.lit = id;
    charts.forEach(one => one.point());
  }

  function query() {
    const names = asked.map(name => ['curve', name]);
    return new URLSearchParams([['among', trials.length], ...names]);
  }

  /** Returns the metrics that match the search, in the order in which the server chooses the first ones. */
  function listMatches() {
    const words = search.value.toLowerCase().split(/\s+/).filter(Boolean);
    return [...groups.keys()]
      .filter(name => !words.length || words.some(word => name.toLowerCase().includes(word)))
      .sort((a, b) => groups.get(a) - groups.get(b) || (a < b ? -1 : 1));
  }

  function arrange() {
    const matches = listMatches(),
      names = matches.slice(first, first + MOST_CHARTS);
    card.hidden = groups.size === 0;
    search.hidden = pages.hidden = groups.size <= MOST_CHARTS;
    range.value = names.length ? `${first + 1}–${first + names.length} of ${matches.length}` : 'no such metric';
    previous.disabled = first === 0;
    next.disabled = first + MOST_CHARTS >= matches.length;
    if (JSON.stringify(names) !== JSON.stringify([...charts.keys()])) {
      charts = new Map(names.map(name => [name, charts.get(name) ?? chart(name, view)]));
      placeChildren(
        find('curves'),
        [...charts.values()].map(one => one.figure),
      );
    }

    const epoch = [...by.options].find(option => option.value === 'epoch');
    epoch.disabled = epoch.hidden = view.listTrials().some(({ data }) => data.curves.size > 0 && !data.stepsPerEpoch);
    view.by = epoch.disabled && epoch.selected ? 'step' : by.value;
    Object.assign(view, { smoothing: +smoothing.value, isLog: log.checked });
    charts.forEach(one => one.draw());
  }

  function take(list) {
    for (const data of list) {
      // Users choose the names of metrics, so these can't be the keys of an object, which has `constructor`.
      const [curves, worseSides] = [data.curves, data.worseSides].map(named => new Map(Object.entries(named)));
      loaded.set(data.trial, { ...data, curves, worseSides });
      for (const [name, group] of Object.entries(data.groups))
        groups.set(name, Math.min(group, groups.get(name) ?? group));
    }
    arrange();
    askForShown();
  }

  /** Makes the server send the metrics that are shown. It chooses the first ones by itself. */
  function askForShown() {
    const isStart = first === 0 && !search.value.trim(),
      names = isStart ? [] : [...charts.keys()];
    if (JSON.stringify(names) === JSON.stringify(asked)) return;
    asked = names;
    loaded.clear();
    reconnect();
    complete();
  }

  /** Loads the missing trials, a few at a time, so that the most important ones appear at once. */
  async function loadMissing() {
    for (;;) {
      const missing = trials.filter(({ id }) => !loaded.has(id)).slice(0, MOST_TRIALS_PER_REQUEST),
        names = asked;
      if (!missing.length) return;
      const list = await load(`curves?trials=${missing.map(({ id }) => id)}&${query()}`);
      if (names === asked) take(list.filter(data => !loaded.has(data.trial))); // the event stream may have sent newer ones
    }
  }

  function complete() {
    loading = loading.then(loadMissing);
    return loading;
  }

  function turnTo(position) {
    first = position;
    writeView({ find: search.value.trim(), from: first || null });
    arrange();
    askForShown();
  }

  function createKey({ id, label, hue, failure, value = '', step = null, tags = '', details = '' }) {
    const mark = element('i');
    mark.style.background = `var(--${hue})`;
    const key = element(
      'a',
      { id: `key-${id}`, className: 'key', href: `sweeps/${id}`, title: details },
      mark,
      label,
      element('span', { className: failure ? 'bad' : '', textContent: tags }),
      element('b', { textContent: value }),
      element('em', { className: 'at', textContent: step === null ? '' : `at step ${step}` }),
      element('small', { textContent: details }),
    );
    key.onpointerenter = () => view.point(null, id);
    key.onpointerleave = () => view.point(null, null);
    return key;
  }

  function show(chosen, others = '') {
    trials = chosen;
    if (loaded.size > MOST_KEPT_TRIALS) {
      for (const id of loaded.keys()) if (!trials.some(trial => trial.id === id)) loaded.delete(id);
    }
    const keys = trials.filter(trial => trial.hue && hooks.hasLegend).map(createKey);
    morphChildren(find('keys'), [...keys, element('small', { textContent: others })]);
    find('keys').hidden = keys.length === 0;
    arrange();
    return complete();
  }

  search.value = readView('find') ?? '';
  smoothing.value = readView('smoothing') ?? smoothing.defaultValue;
  log.checked = readView('log') !== null;
  by.value = Object.hasOwn(AXES, readView('by')) ? readView('by') : 'step';
  card.querySelector('.controls').oninput = () => {
    arrange();
    writeView({
      smoothing: smoothing.value === smoothing.defaultValue ? null : smoothing.value,
      log: log.checked ? 'on' : null,
      by: by.value === 'step' ? null : by.value,
    });
  };
  search.oninput = () => turnTo(0);
  previous.onclick = () => turnTo(Math.max(0, first - MOST_CHARTS));
  next.onclick = () => turnTo(first + MOST_CHARTS);
  for (const event of ['click', 'auxclick', 'contextmenu']) {
    document.addEventListener(event, ({ target }) => {
      const link = target.closest(
        'main a:is([href^="sweeps/"], [href^="compare?"]):not([href$="/log"], [href*="/samples/"])',
      );
      link?.setAttribute('href', keepAxes(link.getAttribute('href')));
    });
  }
  on('curves', take);
  on('outdated', ids => {
    ids.forEach(id => loaded.delete(id));
    complete();
  });
  return { show, light, query };
}
