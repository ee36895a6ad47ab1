import { createHash, timingSafeEqual } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';

export const BOARD_USER = 'board';

/** Requires HTTP Basic authentication (RFC 7617) for every method and path. */
export function passwordGuard(password: string) {
  const expected = digest(`${BOARD_USER}:${password}`);
  return (request: IncomingMessage, response: ServerResponse, next: () => void): void => {
    const [, encoded = ''] = /^basic +(\S+)$/i.exec(request.headers.authorization ?? '') ?? [];
    // Digests have a fixed length, so the comparison takes constant time.
    if (timingSafeEqual(digest(Buffer.from(encoded, 'base64').toString()), expected)) return next();
    response.writeHead(401, { 'WWW-Authenticate': 'Basic realm="Queues", charset="UTF-8"' });
    response.end('A user name and a password are needed.\n');
  };
}

function digest(text: string): Buffer {
  return createHash('sha256').update(text).digest();
}
