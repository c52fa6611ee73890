// Script of all pages: the theme button, and the confirmation dialogs, which also show the command that does the same.

const THEMES = { auto: 'Auto', light: 'Light', dark: 'Dark' },
  root = document.documentElement,
  button = document.getElementById('theme');

function wear(theme) {
  root.dataset.theme = theme;
  button.textContent = THEMES[theme];
  button.setAttribute('aria-label', `Theme: ${theme}`);
  button.title = 'Colour theme: automatic, light or dark';
  button.hidden = false;
  dispatchEvent(new Event('theme'));
}

wear(root.dataset.theme in THEMES ? root.dataset.theme : 'auto');
button.onclick = () => {
  const names = Object.keys(THEMES),
    theme = names[(names.indexOf(root.dataset.theme) + 1) % names.length];
  localStorage.setItem('theme', theme);
  wear(theme);
};
matchMedia('(prefers-color-scheme: dark)').addEventListener('change', () => dispatchEvent(new Event('theme')));

/** Quotes a word for the shell if necessary. */
const quoted = word => (/^[\w./:+-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);

// Shows the command with the values from the form. The names of the fields are the command's options, such as --trials.
function command(form) {
  const code = form.querySelector('[data-command]'),
    given = [...new FormData(form)].filter(([, value]) => value.trim());
  code.textContent = [code.dataset.command, ...given.map(([name, value]) => `${name} ${quoted(value)}`)].join(' ');
}
document.addEventListener('input', event => {
  if (event.target.closest('.confirm')) command(event.target.form);
});
document.addEventListener(
  'toggle',
  event => {
    if (event.newState === 'open' && event.target.matches('.confirm')) command(event.target.querySelector('form'));
  },
  true,
);

// Without https, browsers don't let scripts write to the clipboard. Select the text instead.
document.addEventListener('click', async event => {
  const copy = event.target.closest('[data-copy]'),
    text = copy?.previousElementSibling;
  if (!copy) return;
  try {
    await navigator.clipboard.writeText(text.textContent);
    copy.textContent = 'Copied';
    setTimeout(() => {
      copy.textContent = 'Copy';
    }, 1500);
  } catch {
    getSelection().selectAllChildren(text);
  }
});

// Send forms without leaving the page, so that the user's input isn't lost if the cluster rejects it. Live updates show the change.
document.addEventListener('submit', async event => {
  const form = event.target,
    box = form.closest('.confirm');
  if (!box) return;
  event.preventDefault();
  const refusal = box.querySelector('.refusal'),
    go = form.querySelector('[type=submit]');
  refusal.textContent = '';
  go.disabled = true;
  try {
    const answer = await fetch(form.action, {
      method: 'POST',
      body: new URLSearchParams(new FormData(form)),
      redirect: 'manual',
    });
    if (answer.type === 'opaqueredirect') box.hidePopover();
    else
      refusal.textContent =
        new DOMParser().parseFromString(await answer.text(), 'text/html').querySelector('main p')?.textContent ??
        'The cluster rejected the request.';
  } catch {
    refusal.textContent = 'The server is not responding. Try again in a moment.';
  }
  go.disabled = false;
});
