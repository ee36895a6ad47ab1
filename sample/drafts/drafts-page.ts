export const DRAFTS_PAGE = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Drafts</title>
<style>
  body { font: 16px/1.5 system-ui, sans-serif; max-width: 34rem; margin: 3rem auto; padding: 0 1rem; }
  input, button { font: inherit; padding: 0.35rem 0.8rem; }
  p { white-space: pre-wrap; overflow-wrap: anywhere; }
</style>
<h1>Drafts</h1>
<form><label>Topic <input name="topic" required maxlength="200"></label> <button>Write</button></form>
<p id="state" role="status"></p>
<h2>Outline</h2><p id="outline"></p>
<h2>Draft</h2><p id="draft"></p>
<fieldset hidden>
  <legend id="question"></legend>
  <button value="true">Approve</button> <button value="false">Reject</button>
</fieldset>
<script type="module">
  const find = (selector) => document.querySelector(selector);
  const show = (text) => (find('#state').textContent = text);
  const id = new URLSearchParams(location.search).get('id');
  const url = '/drafts/' + encodeURIComponent(id);

  async function post(path, body) {
    const response = await fetch(path, { method: 'POST', body: new URLSearchParams(body) }).catch(() => null);
    if (response?.ok) return response;
    show(response?.status < 500 ? (await response.json()).message : 'The request failed. Try again.');
  }

  find('form').onsubmit = async (event) => {
    event.preventDefault();
    const response = await post('/drafts', new FormData(event.target));
    if (response) location.search = new URLSearchParams(await response.json());
  };
  find('fieldset').onclick = async ({ target }) => {
    if (!target.value || !(await post(url + '/review', { approved: target.value }))) return;
    find('fieldset').hidden = true;
  };

  if (id) {
    const events = new EventSource(url + '/events');
    const attempts = {};
    let failures = 0;
    const stop = (text) => {
      events.close(); // Otherwise the browser reconnects whenever the stream ends.
      find('fieldset').hidden = true;
      show(text);
    };
    events.onopen = () => {
      failures = 0;
      show(find('fieldset').hidden ? 'In progress' : 'Waiting for your review');
    };
    events.onmessage = ({ data }) => {
      const { step, attempt, text } = JSON.parse(data);
      if (attempt > attempts[step]) find('#' + step).replaceChildren(); // The step has started over.
      attempts[step] = attempt;
      find('#' + step).append(text);
      if (step !== 'question') return;
      find('fieldset').hidden = false;
      show('Waiting for your review');
    };
    events.addEventListener('end', ({ data }) => {
      const { state, result } = JSON.parse(data);
      stop('Finished: ' + (result ?? state));
    });
    // An error with data comes from the server. After a status such as 404, the browser closes the stream itself.
    events.onerror = ({ data }) => {
      if (data || events.readyState === EventSource.CLOSED || ++failures > 20)
        stop('This draft is not available. Reload the page to try again.');
      else show('Reconnecting');
    };
  }
</script>
</html>`;
