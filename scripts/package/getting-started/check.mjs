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

async function followAll(walk, steps, nest) {
  // The steps for one version of Nest create the project, wherever the page shows them.
  const creation = steps.filter(({ conditions }) => conditions.length > 0);
  const common = steps.filter(({ conditions }) => conditions.length === 0);
  await withServers(['postgres'], ([{ env }]) =>
    walk.follow([...creation, ...common], [`nest ${nest}`], { DATABASE_URL: env.DB_URL }),
  );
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
