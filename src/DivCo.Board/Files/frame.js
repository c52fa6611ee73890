// Starts every page: fetches it with the session, and then runs its own script. Also handles the buttons for the theme and the logout.
import './dialogs.js';
import { element } from './draw.js';
import { say } from './live.js';
import { morphPage, parsePage } from './morph.js';
import { save } from './pictures.js';
import { logOut, request } from './session.js';

const THEMES = { auto: 'Auto', light: 'Light', dark: 'Dark' },
  root = document.documentElement,
  main = document.getElementById('main'),
  button = document.getElementById('theme');

function wear(theme) {
  root.dataset.theme = theme;
  button.textContent = THEMES[theme];
  button.setAttribute('aria-label', `Theme: ${theme}`);
  button.title = 'Colour theme: automatic, light or dark';
  button.hidden = false;
  dispatchEvent(new Event('theme'));
}

/** Shows whatever the server has at this address: a page, a picture, a log or a file to save. */
async function show(answer) {
  const type = answer.headers.get('Content-Type') ?? '';
  if (type.startsWith('text/html')) return morphPage(parsePage(await answer.text()));
  document.title = `${location.pathname.slice(new URL(document.baseURI).pathname.length)} · DivCo`;
  if (type.startsWith('image/')) {
    const source = URL.createObjectURL(await answer.blob());
    main.append(element('img', { className: 'file', src: source, alt: 'Samples' }));
  } else if (answer.headers.has('Content-Disposition')) await save(answer);
  else main.append(element('pre', { tabIndex: 0, textContent: await answer.text() }));
}

wear(root.dataset.theme in THEMES ? root.dataset.theme : 'auto');
button.onclick = () => {
  const names = Object.keys(THEMES),
    theme = names[(names.indexOf(root.dataset.theme) + 1) % names.length];
  localStorage.setItem('theme', theme);
  wear(theme);
};
matchMedia('(prefers-color-scheme: dark)').addEventListener('change', () => dispatchEvent(new Event('theme')));
document.addEventListener('click', event => {
  if (event.target.id === 'logout') logOut();
});

if ('frame' in main.dataset) {
  const answer = await request(location.href).catch(() => say('no connection; reload the page', true));
  if (answer) await show(answer);
}
if (main.dataset.script) await import(`./${main.dataset.script}`);
document.body.dataset.ready = '';
