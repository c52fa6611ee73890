// The dialogs of Action.razor, which ask before a change, and show the command that does the same.
import { readRefusal, request } from './session.js';

const TYPING = 250;

/** Each opening of a dialog is a new request. If the user retries in the same dialog, the server knows the id, and doesn't act again. */
let requestId;

/** Shows the command with the values from the form. */
function showCommand(form) {
  const code = form.querySelector('[data-command]'),
    given = [...form.querySelectorAll('[data-option]')].filter(field => field.value !== '');
  code.textContent = [code.dataset.command, ...given.map(field => field.dataset.option + field.value)].join(' ');
}

/** Shows what the server would do with the form, or why it would refuse it. */
async function showPlan(form) {
  const plan = form.querySelector('.plan'),
    readFields = () => String(new URLSearchParams(new FormData(form))),
    fields = readFields();
  plan?.replaceChildren();
  const values = [...new FormData(form).values()];
  if (!plan || (values.length > 0 && !values.some(Boolean))) return;
  await new Promise(over => setTimeout(over, TYPING));
  if (fields !== readFields()) return;
  const answer = await request(`${form.action}/plan`, { form: [...new FormData(form)] }).catch(() => null);
  const text = answer && (await (answer.ok ? answer.text() : readRefusal(answer)));
  if (fields !== readFields()) return;
  plan.classList.toggle('bad', !answer?.ok);
  plan.textContent = text ?? 'The server is not responding.';
}

async function send(form) {
  const refusal = form.querySelector('.refusal'),
    submit = form.querySelector('[type=submit]');
  if (submit.ariaDisabled) return;
  refusal.textContent = '';
  submit.ariaDisabled = 'true';
  try {
    const answer = await request(form.action, { form: [...new FormData(form), ['request', requestId]] });
    if (answer.ok) form.closest('dialog').close();
    else {
      refusal.textContent = await readRefusal(answer);
      form.querySelector('.plan')?.replaceChildren();
    }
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

function update(form) {
  form.querySelector('.refusal').textContent = '';
  showCommand(form);
  showPlan(form);
}

function open(dialog) {
  const form = dialog.querySelector('form');
  requestId = crypto.getRandomValues(new Uint32Array(4)).join('-');
  form.reset();
  update(form);
  dialog.showModal();
}

document.addEventListener('click', ({ target }) => {
  if (target.matches('[data-opens]')) open(document.getElementById(target.dataset.opens));
  if (target.matches('[data-copy]')) copy(target);
  // The form fills its dialog, so a click on the dialog itself is on the backdrop.
  if (target.matches('[data-closes], dialog')) target.closest('dialog').close();
});
document.addEventListener('input', ({ target }) => {
  if (target.closest('dialog')) update(target.form);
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
