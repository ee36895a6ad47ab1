import { mustRun } from './run.mjs';

/**
 * Returns install specs for the 'lowest' or 'newest' release that all the packages have and that starts with `prefix`.
 * MikroORM rejects packages of different versions, and not every release has every package.
 */
export async function inCommonVersion(names, which, prefix) {
  const list = async (name) =>
    JSON.parse(await mustRun('npm', ['view', '--json', '--loglevel=error', name, 'versions']));
  const lists = await Promise.all(names.map(list));
  const version = lists[0]
    .filter((each) => each.startsWith(prefix) && !each.includes('-'))
    .filter((each) => lists.every((versions) => versions.includes(each)))
    .toSorted((a, b) => a.localeCompare(b, 'en', { numeric: true }))
    .at(which === 'lowest' ? 0 : -1);
  return names.map((name) => `${name}@${version}`);
}
