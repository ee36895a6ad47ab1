import { pageHead } from '../page-head.js';
import { ERROR_LINE, SEND_FUNCTION } from '../page-requests.js';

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
${ERROR_LINE}
<section hidden>
  <p id="state" role="status"></p>
  <p class="row"><progress value="0" aria-label="Progress"></progress><button id="cancel">Cancel</button></p>
  <ul></ul>
</section>
<p><a href="/dashboard?page=queue&amp;queue=imports&amp;state=all">See the jobs in the dashboard</a></p>
<script type="module">
  const find = (selector) => document.querySelector(selector);
  const titles = { running: 'Running', succeeded: 'Done', failed: 'Ended with errors', cancelled: 'Cancelled' };
  const batchUrl = () => '/imports/' + encodeURIComponent(location.hash.slice(1));
  let timer;

  ${SEND_FUNCTION}

  function show(text, { state, total = 1, imported = 0, failed = 0, errors = [] } = {}) {
    find('section').hidden = false;
    find('#state').textContent = text;
    find('progress').value = (imported + failed) / total;
    find('#cancel').disabled = state !== 'running';
    find('ul').replaceChildren(...errors.map((textContent) => Object.assign(document.createElement('li'), { textContent })));
  }

  async function watch() {
    if (location.hash === '') return void (find('section').hidden = true);
    const url = batchUrl();
    const status = await fetch(url).then((response) => response.json()).catch(() => ({}));
    if (url !== batchUrl()) return;
    if (status.statusCode === 404) return show(status.message);
    const { state, imported, total } = status;
    show(state ? titles[state] + ': imported ' + imported + ' of ' + total : 'Reconnecting', status);
    clearTimeout(timer);
    if (!status.finishedAt) timer = setTimeout(watch, 300);
  }

  find('form').onsubmit = async (event) => {
    event.preventDefault();
    const reply = await send('POST', '/imports', new URLSearchParams(new FormData(event.target)));
    if (reply) location.hash = reply.batch;
  };
  find('#cancel').onclick = () => send('DELETE', batchUrl());
  window.onhashchange = watch;
  watch();
</script>
</html>
`;
