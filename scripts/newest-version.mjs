import { mustRun } from './run.mjs';

/** Returns install specs for the newest release of a major version that all the packages have. MikroORM's must be equal. */
export async function newestInCommon(names, major) {
  const lists = [];
  for (const name of names)
    lists.push(JSON.parse(await mustRun('npm', ['view', '--json', '--loglevel=error', name, 'versions'])));
  const version = lists[0]
    .filter(
      (each) =>
        new RegExp(`^${major}\\.\\d+\\.\\d+$`).test(each) && lists.every((list) => list.includes(each)),
    )
    .toSorted((a, b) => a.localeCompare(b, 'en', { numeric: true }))
    .at(-1);
  return names.map((name) => `${name}@${version}`);
}
