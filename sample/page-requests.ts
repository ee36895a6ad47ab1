/** Where `send()` shows why a request has failed. */
export const ERROR_LINE = '<p id="error" role="alert"></p>';

/** For the script of a page. `send()` returns the response's JSON, or null if it has shown an error. */
export const SEND_FUNCTION = `async function send(method, url, body) {
    const error = document.querySelector('#error');
    error.textContent = '';
    try {
      const response = await fetch(url, { method, body });
      const reply = await response.json().catch(() => null);
      if (response.ok && reply) return reply;
      error.textContent = reply?.message ?? 'The request failed with the status ' + response.status + '. Try again.';
    } catch {
      error.textContent = 'The server cannot be reached. Check your connection, and try again.';
    }
    return null;
  }`;
