// @module-tag no-server
import { expect, it } from 'vitest';
import { eachPage, type PageStart } from '../../lib/internal/each-page.js';

/** A list of three pages, of which the second is empty. A cursor is the index of a page. */
function createList() {
  const pages = [
    { items: ['a', 'b'], cursor: '1' },
    { items: [], cursor: '2' },
    { items: ['c'], cursor: null },
  ];
  const requests: PageStart[] = [];
  const read = async (start: PageStart) => {
    requests.push(start);
    return pages[Number(start.cursor ?? 0)]!;
  };
  return { read, requests };
}

it('follows the cursors to the last page, also past an empty one', async () => {
  const { read, requests } = createList();
  const seen: string[][] = [];
  for await (const { items } of eachPage(read)) seen.push(items);
  expect(seen).toEqual([['a', 'b'], [], ['c']]);
  expect(requests).toStrictEqual([{}, { cursor: '1' }, { cursor: '2' }]);
});

it('starts at the given cursor', async () => {
  const { read, requests } = createList();
  for await (const { items } of eachPage(read, '2')) expect(items).toEqual(['c']);
  expect(requests).toEqual([{ cursor: '2' }]);
});

it('reads no further page once the caller has left the loop', async () => {
  const { read, requests } = createList();
  for await (const { items } of eachPage(read)) if (items.includes('a')) break;
  expect(requests).toHaveLength(1);
});

it('passes on the error of a read', async () => {
  const error = new Error('The server is down.');
  await expect(eachPage(() => Promise.reject(error)).next()).rejects.toBe(error);
});
