// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { sqlSettings } from '../../../lib/backends/sql/sql.options.js';

const database = { driver: 'postgresql', database: 'shop' } as const;

describe('a server that comes from variables', () => {
  it('may have its port as a string', () => {
    const { source } = sqlSettings({ connection: { ...database, port: '5433' } });
    expect(source).toMatchObject({ server: { port: 5433 } });
  });

  it.each(['POSTGRES', 'PostgreSQL', 'MYSQL', 'MariaDB'])('may have the scheme %s', (scheme) => {
    expect(sqlSettings({ url: `${scheme}://db/shop` }).source).toMatchObject({ server: { host: 'db' } });
  });

  it.each(['url', 'host'])('gets a warning if a missing %s leads to localhost', (name) => {
    expect(sqlSettings({ connection: { ...database, [name]: undefined } }).warnings).toEqual([
      expect.stringMatching(`connection.${name} .*localhost`),
    ]);
  });

  it.each([{}, { url: undefined, host: 'db' }])('gets no warning for %o', (server) => {
    expect(sqlSettings({ connection: { ...database, ...server } }).warnings).toEqual([]);
  });
});
