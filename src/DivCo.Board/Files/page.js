// Script of pages without charts: live updates, and the pictures that are in view.
import { listen, onUpdate } from './live.js';
import { showPicture } from './pictures.js';

const watcher = new IntersectionObserver(entries => {
  for (const { target } of entries.filter(entry => entry.isIntersecting))
    showPicture(target.firstElementChild, target.dataset.picture);
});
onUpdate(() => {
  watcher.disconnect();
  document.querySelectorAll('[data-picture]').forEach(place => watcher.observe(place));
});
listen();
