// The card that enlarges one row of the data, beside its samples from several trials or steps. It cuts them out of the trials' pictures.
import { element } from './draw.js';
import { ARROWS } from './inspect.js';
import { locatePicture, showPicture } from './pictures.js';
import { request } from './session.js';

const ZOOM = 4,
  KEPT_PICTURES = 16;
const pictures = new Map();

/** Returns a picture with its rows. It has no rows if it can't be loaded; the next call then tries again. */
function loadRows({ trial, step }) {
  const address = locatePicture(trial, step);
  if (!pictures.has(address)) {
    const failed = () => {
      pictures.delete(address);
      return { rows: [] };
    };
    pictures.set(address, readRows(address, locatePicture(trial, step, '/rows')).catch(failed));
    if (pictures.size > KEPT_PICTURES) pictures.delete(pictures.keys().next().value);
  }
  return pictures.get(address);
}

async function readRows(address, layout) {
  const image = new Image(),
    [answer] = await Promise.all([request(layout), showPicture(image, address)]);
  await image.decode();
  return { address, image, rows: await answer.json() };
}

/** Returns the figure of one image, which it cuts out of the picture. */
function createFigure(picture, cell, hasDraws) {
  const words = hasDraws ? `${cell.name}, draw ${cell.draw + 1}` : cell.name;
  const canvas = element('canvas', { width: cell.width, height: cell.height, role: 'img', ariaLabel: words });
  canvas.getContext('2d').drawImage(picture.image, -cell.x, -cell.y);
  return element(
    'figure',
    { className: hasDraws ? 'draw' : '' },
    element('button', { type: 'button', className: 'frame', title: 'Zoom' }, canvas),
    element('figcaption', { textContent: words }),
  );
}

/** Returns the figures of a row's data or of its samples. A real image gets the same height in its panel as the sample with its name. */
function createFigures(picture, row, isData) {
  const cells = row.cells.filter(cell => (cell.draw === null) === isData),
    hasDraws = cells.some(cell => cell.draw > 0);
  const hasSample = cell => row.cells.some(other => other.draw !== null && other.name === cell.name);
  const sorted = cells.toSorted((a, b) => hasSample(b) - hasSample(a));
  const figures = sorted.map(cell => createFigure(picture, cell, hasDraws));
  return figures.length > 0 ? figures : [element('p', { className: 'none', textContent: 'nothing to show' })];
}

/** Zooms all images into the place under the pointer, from one click until the next. Enter zooms too, and the arrow keys move the place. */
function addZoom(place) {
  let origin = [0.5, 0.5];
  function moveTo(shares) {
    origin = shares.map(share => Math.max(0, Math.min(1, share)));
    place.style.setProperty('--origin', origin.map(share => `${100 * share}%`).join(' '));
  }
  function follow(event) {
    const box = event.target.closest('.frame')?.getBoundingClientRect();
    if (box) moveTo([(event.clientX - box.left) / box.width, (event.clientY - box.top) / box.height]);
  }
  place.addEventListener('pointermove', follow);
  place.addEventListener('click', event => {
    if (!event.target.closest('.frame')) return;
    place.style.setProperty('--zoom', place.classList.toggle('zoomed') ? ZOOM : 1);
    if (event.detail > 0) follow(event);
  });
  place.addEventListener('keydown', event => {
    if (!(event.key in ARROWS) || !event.target.matches('.zoomed .frame')) return;
    event.preventDefault();
    moveTo(origin.map((share, i) => share + ARROWS[event.key][i] / 10));
  });
}

/**
 * Fills the card of RowCard.razor. Each panel has a trial's id, a title, its steps with pictures, and the step to show.
 * After you change a panel, call `draw`. `open` shows the row at a height of the first panel's picture.
 * A loop's picture has no rows, so the card stays hidden.
 */
export function rowCard(panels) {
  const card = document.getElementById('row-card'),
    place = document.getElementById('panels'),
    choice = document.getElementById('row');
  const boxes = new Map();
  let rows = [],
    latest = 0;

  /** Returns a box with a heading. Its figures are only replaced if `content` has changed. */
  function fillBox(key, title, content, create) {
    if (!boxes.has(key))
      boxes.set(key, element('div', { className: 'panel' }, element('h3', { textContent: title }), element('div')));
    const box = boxes.get(key);
    if (box.dataset.content !== content) box.lastChild.replaceChildren(...create());
    box.dataset.content = content;
    return box;
  }

  function offerSteps(heading, panel) {
    const steps =
      heading.lastElementChild ?? heading.appendChild(element('select', { ariaLabel: `${panel.title} step` }));
    if (steps.length !== panel.steps.length)
      steps.replaceChildren(...panel.steps.map(step => new Option(`step ${step}`, step)));
    steps.value = panel.step;
    steps.onchange = () => {
      panel.step = +steps.value;
      draw();
    };
  }

  async function draw() {
    const call = ++latest,
      shown = panels.filter(panel => panel.steps.length > 0);
    const loaded = await Promise.all(shown.map(loadRows));
    if (call !== latest) return;
    rows = loaded.find(picture => picture.rows.length > 0)?.rows ?? [];
    card.hidden = rows.length === 0;
    if (card.hidden) return;
    const position = Math.max(0, Math.min(rows.length - 1, choice.selectedIndex)),
      { name } = rows[position];
    if (rows.some((row, i) => row.name !== choice.options[i]?.value))
      choice.replaceChildren(...rows.map(row => new Option(row.name, row.name)));
    choice.selectedIndex = position;

    const wanted = new Set(),
      isOneSweep = new Set(shown.map(panel => panel.trial.split('/')[0])).size === 1;
    shown.forEach((panel, i) => {
      if (shown.slice(0, i).some(other => other.trial === panel.trial) && panel.steps.length === 1) return;
      // Sweeps with other data have other rows. Rows of one class may have the same name.
      const picture = loaded[i],
        row = [picture.rows[position], ...picture.rows].find(one => one?.name === name),
        sweep = panel.trial.split('/')[0];
      const hasData = row?.cells.some(cell => cell.draw === null);
      if (hasData)
        wanted.add(
          fillBox(sweep, isOneSweep ? 'data' : `data of ${sweep}`, `${position}`, () =>
            createFigures(picture, row, true),
          ),
        );
      const box = fillBox(panel, panel.title, `${picture.address} ${position}`, () =>
        createFigures(picture, row ?? { cells: [] }, false),
      );
      offerSteps(box.firstChild, panel);
      wanted.add(box);
    });
    if (wanted.size !== place.children.length || [...wanted].some((box, i) => box !== place.children[i]))
      place.replaceChildren(...wanted);
  }

  async function open(height) {
    choice.selectedIndex = Math.max(
      0,
      rows.findLastIndex(row => row.cells[0]?.y <= height),
    );
    await draw();
    card.scrollIntoView({ block: 'nearest' });
  }

  choice.onchange = draw;
  addZoom(place);
  return { draw, open, hasRows: () => rows.length > 0 };
}
