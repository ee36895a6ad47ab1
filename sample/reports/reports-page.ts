import { pageHead } from '../page-head.js';
import { ERROR_LINE, SEND_FUNCTION } from '../page-requests.js';

/** Starts a report and shows its progress. The job's id is in the URL, so a reload continues to watch it. */
export const REPORTS_PAGE = `${pageHead('Monthly report')}
<p>A worker in another process counts the registrations of a month. This page follows its progress.</p>
<form>
  <label for="month">Month</label>
  <input id="month" name="month" type="month" required>
  <button>Build report</button>
</form>
${ERROR_LINE}
<section hidden>
  <p id="state" role="status"></p>
  <p class="row"><progress max="100" value="0" aria-label="Progress"></progress><button id="cancel">Cancel</button></p>
</section>
<p><a href="/dashboard?page=queue&amp;queue=reports&amp;state=all">See the jobs in the dashboard</a></p>
<script type="module">
  const find = (selector) => document.querySelector(selector);
  const descriptions = {
    waiting: () => 'Waiting for a worker',
    running: ({ progress }) => 'Running: ' + (progress ?? 0) + '%',
    succeeded: ({ result }) => 'Done. Registrations in ' + result.month + ': ' + result.registrations,
    failed: ({ error }) => 'Failed: ' + error.message,
    cancelled: () => 'Cancelled',
  };
  const jobUrl = () => '/reports/' + encodeURIComponent(location.hash.slice(1));
  let events;

  ${SEND_FUNCTION}

  function show(text, percent, canCancel) {
    find('section').hidden = false;
    find('#state').textContent = text;
    find('progress').value = percent;
    find('#cancel').disabled = !canCancel;
  }

  function watch() {
    events?.close();
    find('section').hidden = true;
    if (location.hash === '') return;
    events = new EventSource(jobUrl() + '/events');
    events.onmessage = ({ data }) => {
      const status = JSON.parse(data);
      show(descriptions[status.state](status), status.progress ?? 0, status.finishedAt === null);
      // The browser would otherwise connect again when the stream ends.
      if (status.finishedAt !== null) events.close();
    };
    events.onerror = () => {
      const isGone = events.readyState === EventSource.CLOSED;
      show(isGone ? 'There is no such report.' : 'Reconnecting', find('progress').value, false);
    };
  }

  find('#month').value = new Date().toISOString().slice(0, 7);
  find('form').onsubmit = async (event) => {
    event.preventDefault();
    const reply = await send('POST', '/reports', new URLSearchParams(new FormData(event.target)));
    if (reply) location.hash = reply.job;
  };
  find('#cancel').onclick = () => send('DELETE', jobUrl());
  window.onhashchange = watch;
  watch();
</script>
</html>
`;
