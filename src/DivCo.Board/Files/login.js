// The login page. It trades a token, or the key of a printed address, for a session.
import { keepSession, readRefusal, request } from './session.js';

const [withKey, withToken] = ['with-key', 'with-token'].map(id => document.getElementById(id)),
  refusal = document.querySelector('.refusal');

async function logIn(form) {
  const answer = await request('login', { form: new FormData(form) }).catch(() => null);
  if (answer?.ok) {
    const { session, next } = await answer.json();
    keepSession(session);
    // The page takes the place of the login address, so that nobody copies the key.
    location.replace(next);
    return new Promise(() => {});
  }
  refusal.textContent = answer ? await readRefusal(answer) : 'The server is not responding. Try again in a moment.';
  if (withToken) withToken.hidden = false;
}

addEventListener('submit', event => {
  event.preventDefault();
  logIn(event.target);
});
if (withKey && !('needsClick' in withKey.dataset)) await logIn(withKey);
document.getElementById('token')?.focus();
