import type { IncomingMessage, ServerResponse } from 'node:http';

const LOCAL_HOST = /^(localhost|127\.0\.0\.1)(:\d+)?$/i;

/**
 * Whether a request comes from this machine, and not from another site's page in its browser. Such a page sends its own
 * Origin with a form, or its own Host after pointing its name at 127.0.0.1. A real application needs a login instead.
 */
export function isLocal({ socket, headers: { host = '', origin } }: IncomingMessage): boolean {
  const isSameOrigin = origin === undefined || origin === `http://${host}`;
  return socket.remoteAddress === '127.0.0.1' && LOCAL_HOST.test(host) && isSameOrigin;
}

export function localOnly(request: IncomingMessage, response: ServerResponse, next: () => void): void {
  if (isLocal(request)) next();
  else response.writeHead(403).end('Open the sample through 127.0.0.1, or set SAMPLE_BOARD_PASSWORD.\n');
}
