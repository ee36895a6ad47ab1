// node scripts/package/getting-started/check.mjs [11|12]: follows the getting started guide with the last build of the
// library, and prints each command with its output.
import { copyFile, mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { pack } from '../pack.mjs';
import { withServers } from '../servers.mjs';
import { readWalkthrough } from './read-page.mjs';
import { Walk } from './walk.mjs';

const SERVERS = ['redis', 'postgres'];
/** A new user's first job must take fewer commands than this. */
const TOO_MANY = 10;

function nodeCondition() {
  const [major, minor] = process.versions.node.split('.').map(Number);
  return major > 22 || (major === 22 && minor >= 17) ? 'node 22' : 'node 20';
}

/** Splits the steps into those before, in and after the section about servers, which is repeated for each server. */
function partsOf(steps) {
  const forServer = steps.find(({ conditions }) => conditions.some((name) => SERVERS.includes(name)));
  if (forServer === undefined) throw new Error(`The guide has no steps on ${SERVERS.join(' or ')}`);
  const first = steps.findIndex(({ section }) => section === forServer.section);
  const last = steps.findLastIndex(({ section }) => section === forServer.section);
  return [steps.slice(0, first), steps.slice(first, last + 1), steps.slice(last + 1)];
}

async function followAll(walk, steps, nest) {
  const holding = [`nest ${nest}`, nodeCondition()];
  const [before, onServer, after] = partsOf(steps);
  // The first job has run when the application is first stopped.
  const firstStop = before.findIndex(({ verb }) => verb === 'stop');
  await walk.follow(before.slice(0, firstStop), holding);
  if (walk.commands.length >= TOO_MANY) {
    throw new Error(
      `The first job must take fewer than ${TOO_MANY} commands, but took ${walk.commands.length}.`,
    );
  }
  await walk.follow(before.slice(firstStop), holding);
  await withServers(SERVERS, async (servers) => {
    try {
      for (const { name, env } of servers) await walk.follow(onServer, [...holding, name], env);
      const { DB_URL } = servers.find(({ name }) => name === 'postgres').env;
      await walk.follow(after, holding, { DATABASE_URL: DB_URL });
    } finally {
      await walk.end();
    }
  });
}

/** Follows the guide in a new Nest 11 or 12 project in `folder`. Returns the commands and their output. */
export async function followPage(nest, { tarball }, folder) {
  const place = join(folder, `nest-new-${nest}`);
  await mkdir(place);
  await copyFile(tarball, join(place, basename(tarball)));
  const steps = await readWalkthrough();
  const walk = new Walk(place, { commonJs: nest === 11 });
  try {
    await followAll(walk, steps, nest);
  } finally {
    await walk.end();
  }
  return walk.commands;
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const nest = Number(process.argv[2] ?? 12);
  const folder = await mkdtemp(join(tmpdir(), 'kinetis-getting-started-'));
  try {
    const commands = await followPage(nest, await pack(folder), folder);
    for (const { command, seconds, output } of commands) {
      console.log(`$ ${command}${seconds === undefined ? '' : ` # ${seconds.toFixed(1)} s`}`);
      console.log(output().trimEnd());
    }
    console.log(`${commands.length} commands in all`);
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}
