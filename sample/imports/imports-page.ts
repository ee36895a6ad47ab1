import { pageHead } from '../page-head.js';

const LINES = Array.from({ length: 50 }, (_, index) =>
  index === 2 ? 'Guest without an address' : `Guest ${index + 1},guest${index + 1}@example.com`,
);

/** Starts an import and shows its progress. The batch's id is in the URL, so a reload continues to watch it. */
export const IMPORTS_PAGE = `${pageHead('Import registrations')}
<p>Each line is one job of a batch. When all have ended, one more job sends a summary by mail.</p>
<form>
  <label for="lines">One name and email address on each line</label>
  <textarea id="lines" name="lines" rows="6" required>${LINES.join('\n')}</textarea>
  <button>Import</button>
</form>
<section hidden>
  <p id="state" role="status"></p>
  <p class="row"><progress value="0" aria-label="Progress"></progress><button id="cancel">Cancel</button></p>
  <ul></ul>
</section>
<p><a href="/queues/queue/imports">See the jobs in the dashboard</a></p>
<script type="module">
  const find = (selector) => document.querySelector(selector);
  const titles = { running: 'Running', succeeded: 'Done', failed: 'Ended with errors', cancelled: 'Cancelled' };
  const batchUrl = () => '/imports/' + encodeURIComponent(location.hash.slice(1));
  let timer;

  function show(text, { state, total = 1, succeeded = 0, failed = 0, errors = [] } = {}) {
    find('section').hidden = false;
    find('#state').textContent = text;
    find('progress').value = (succeeded + failed) / total;
    find('#cancel').disabled = state !== 'running';
    find('ul').replaceChildren(...errors.map((textContent) => Object.assign(document.createElement('li'), { textContent })));
  }

  async function watch() {
    if (location.hash === '') return void (find('section').hidden = true);
    const url = batchUrl();
    const status = await fetch(url).then((response) => response.json()).catch(() => ({}));
    if (url !== batchUrl()) return;
    if (status.statusCode === 404) return show(status.message);
    const { state, succeeded, total } = status;
    show(state ? titles[state] + ': imported ' + succeeded + ' of ' + total : 'Reconnecting', status);
    clearTimeout(timer);
    if (!status.finishedAt) timer = setTimeout(watch, 300);
  }

  find('form').onsubmit = async (event) => {
    event.preventDefault();
    const response = await fetch('/imports', { method: 'POST', body: new URLSearchParams(new FormData(event.target)) });
    const { batch, message } = await response.json();
    if (response.ok) location.hash = batch;
    else show(message);
  };
  find('#cancel').onclick = () => fetch(batchUrl(), { method: 'DELETE' });
  window.onhashchange = watch;
  watch();
</script>
</html>
`;
