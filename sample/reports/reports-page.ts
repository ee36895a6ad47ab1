/** Starts a report and shows its progress. The job's id is in the URL, so a reload continues to watch it. */
export const REPORTS_PAGE = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Monthly report</title>
<link rel="icon" href="data:,">
<style>
  :root { color-scheme: light dark; accent-color: #0f766e; }
  body { font: 16px/1.5 system-ui, sans-serif; max-width: 34rem; margin: 3rem auto; padding: 0 1rem; }
  form, .row { display: flex; flex-wrap: wrap; gap: 0.75rem; align-items: center; }
  input, button { font: inherit; padding: 0.35rem 0.8rem; }
  section { margin: 1.5rem 0; padding: 0.25rem 1.25rem; border: 1px solid #8886; border-radius: 8px; }
  progress { flex: 1; height: 1.5rem; }
</style>
<h1>Monthly report</h1>
<p>A worker in another process counts the registrations of a month. This page follows its progress.</p>
<form>
  <label for="month">Month</label>
  <input id="month" name="month" type="month" required>
  <button>Build report</button>
</form>
<section hidden>
  <p id="state" role="status"></p>
  <p class="row"><progress max="100" value="0" aria-label="Progress"></progress><button id="cancel">Cancel</button></p>
</section>
<p><a href="/queues/queue/reports">See the jobs in the dashboard</a></p>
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
    const response = await fetch('/reports', { method: 'POST', body: new URLSearchParams(new FormData(event.target)) });
    const { job, message } = await response.json();
    if (response.ok) location.hash = job;
    else show(message, 0, false);
  };
  find('#cancel').onclick = () => fetch(jobUrl(), { method: 'DELETE' });
  window.onhashchange = watch;
  watch();
</script>
</html>
`;
