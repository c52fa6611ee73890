// The dialogs of Action.razor, which ask before a change, and show the command that does the same.
import { readRefusal, request } from './session.js';

/** Shows the command with the values from the form. */
function showCommand(form) {
  const code = form.querySelector('[data-command]'),
    given = [...form.querySelectorAll('[data-option]')].filter(field => field.value !== '');
  code.textContent = [code.dataset.command, ...given.map(field => field.dataset.option + field.value)].join(' ');
}

/** The request ids of commands whose answer is missing. If the user repeats one, the server knows it, and doesn't act again. */
const unanswered = new Map();

async function send(form) {
  const refusal = form.querySelector('.refusal'),
    submit = form.querySelector('[type=submit]'),
    command = form.querySelector('[data-command]').textContent;
  if (submit.ariaDisabled) return;
  if (!unanswered.has(command)) unanswered.set(command, crypto.getRandomValues(new Uint32Array(4)).join('-'));
  refusal.textContent = '';
  submit.ariaDisabled = 'true';
  try {
    const answer = await request(form.action, { form: [...new FormData(form), ['request', unanswered.get(command)]] });
    if (answer.ok) {
      unanswered.delete(command);
      form.closest('dialog').close();
    } else refusal.textContent = await readRefusal(answer);
  } catch {
    refusal.textContent = 'The server is not responding. Try again in a moment; the change is only made once.';
  }
  submit.ariaDisabled = null;
}

async function copy(button) {
  const text = button.previousElementSibling;
  try {
    await navigator.clipboard.writeText(text.textContent);
    button.textContent = 'Copied';
    setTimeout(() => {
      button.textContent = 'Copy';
    }, 1500);
  } catch {
    // Without https, browsers don't let scripts write to the clipboard.
    getSelection().selectAllChildren(text);
  }
}

function open(dialog) {
  dialog.querySelector('.refusal').textContent = '';
  showCommand(dialog.querySelector('form'));
  dialog.showModal();
}

document.addEventListener('click', ({ target }) => {
  if (target.matches('[data-opens]')) open(document.getElementById(target.dataset.opens));
  if (target.matches('[data-copy]')) copy(target);
  // The form fills its dialog, so a click on the dialog itself is on the backdrop.
  if (target.matches('[data-closes], dialog')) target.closest('dialog').close();
});
document.addEventListener('input', ({ target }) => {
  if (target.closest('dialog')) showCommand(target.form);
});
document.addEventListener('submit', event => {
  if (!event.target.closest('dialog')) return;
  event.preventDefault();
  send(event.target);
});

// Tab goes round in a dialog. Browsers would move on to their own bar.
document.addEventListener('keydown', event => {
  const stops = [...(document.querySelector('dialog[open]')?.querySelectorAll('input, button') ?? [])];
  if (event.key !== 'Tab' || event.target !== stops.at(event.shiftKey ? 0 : -1)) return;
  event.preventDefault();
  stops.at(event.shiftKey ? -1 : 0).focus();
});
