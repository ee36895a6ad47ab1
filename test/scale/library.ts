// The code under test: this checkout, or the release that KINETIS_SCALE_RELEASE names.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../../scripts/run.mjs';
import { buildRelease } from '../compat/install.mjs';
import { RELEASED_COMMITS } from '../compat/releases.mjs';

export const RELEASE = process.env['KINETIS_SCALE_RELEASE'];

async function findProject(): Promise<string> {
  if (!RELEASE) return root;
  const commit = RELEASED_COMMITS[RELEASE];
  if (!commit)
    throw new Error(`KINETIS_SCALE_RELEASE must be a release such as 0.4.0, but got "${RELEASE}".`);
  return buildRelease(commit, join(root, 'build/compat', commit));
}

const lib = join(await findProject(), 'lib');
const load = (file: string) => import(join(lib, `${file}.ts`));

export const kinetis: typeof import('../../lib/index.js') = await load('index');
export const { sql, migrateSqlQueue }: typeof import('../../lib/sql.js') = await load('sql');
export const { redis }: typeof import('../../lib/redis.js') = await load('redis');
export const { QueueHealthIndicator }: typeof import('../../lib/health.js') = await load('health');
export const { openTelemetry }: typeof import('../../lib/opentelemetry.js') = await load('opentelemetry');

/** The library's statements or scripts. They only label what a server reports, and the test never sends them. */
export interface Catalog {
  readonly names: readonly string[];
  nameOf(text: string): string;
}

/** Names a statement that is not in the catalog. */
function firstWords(text: string): string {
  const withoutValues = text.replace(/'(?:[^'\\]|\\.)*'|\d+/g, '?');
  return withoutValues.replace(/\s+/g, ' ').trim().slice(0, 100);
}

export async function luaCatalog(): Promise<Catalog> {
  const { SCRIPTS, STATE_SCRIPTS } = await load('backends/redis/scripts.generated');
  const scripts = [
    ...Object.keys(SCRIPTS).map((name) => ({ ...SCRIPTS[name], name: `lua/${name}` })),
    ...Object.keys(STATE_SCRIPTS).map((name) => ({ ...STATE_SCRIPTS[name], name: `lua/state/${name}` })),
  ].sort((a, b) => Number(a.name === 'lua/keepOutcomes') - Number(b.name === 'lua/keepOutcomes'));
  return {
    names: scripts.map(({ name }) => name),
    // A commit or an ack with outcomes can be joined with a fetch, and then has the name of the fetch.
    nameOf: (text) => scripts.find(({ source }) => text.includes(source))?.name ?? firstWords(text),
  };
}

/** Servers change the whitespace and the version comments of the statements that they log, and the library can add quotes and a schema. */
const squeeze = (text: string): string => text.replace(/\bpublic\.|[\s!`]+/g, '');

function declaredNames(folder: string, dialect: string): string[] {
  return ['common', dialect]
    .map((each) => join(lib, 'backends/sql', folder, each))
    .flatMap((path) => readdirSync(path).map((file) => readFileSync(join(path, file), 'utf8')))
    .flatMap((text) => text.match(/(?<=^-- name: )\w+/gm) ?? []);
}

/** Returns the text between the placeholders of each statement. A variant has the name of its statement. */
async function templatesOf(folder: string, dialect: string) {
  const isCore = folder === 'dialects';
  const module = await load(`backends/sql/${isCore ? `${dialect}-` : `${folder}/`}statements.generated`);
  const [exported] = Object.values(module);
  const longestFirst = declaredNames(folder, dialect).sort((a, b) => b.length - a.length);
  return Object.entries<{ sql: string }>(isCore ? exported : exported[dialect]).map(
    ([variant, statement]) => ({
      name: (isCore ? '' : `${folder}/`) + longestFirst.find((name) => variant.startsWith(name)),
      parts: squeeze(statement.sql).split('?'),
    }),
  );
}

function containsInOrder(text: string, parts: readonly string[]): boolean {
  let end = 0;
  return parts.every((part) => {
    const start = text.indexOf(part, end);
    end = start + part.length;
    return start >= 0;
  });
}

export async function sqlCatalog(dialect: 'postgresql' | 'mysql'): Promise<Catalog> {
  const folders = readdirSync(join(lib, 'backends/sql'), { recursive: true, encoding: 'utf8' }).flatMap(
    (path) => /^.+(?=\/common$)/.exec(path) ?? [],
  );
  const templates = (await Promise.all(folders.map((folder) => templatesOf(folder, dialect))))
    .flat()
    .sort((a, b) => b.parts.join('').length - a.parts.join('').length);
  return {
    names: [...new Set(templates.map(({ name }) => name))],
    nameOf(text) {
      const squeezed = squeeze(text.replaceAll('"kinetis_queue".', ''));
      const known = templates.find(({ parts }) => containsInOrder(squeezed, parts));
      return known?.name ?? firstWords(text);
    },
  };
}
