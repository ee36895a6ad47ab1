// The release step nest-new: follows the tutorial, and then runs the manual's deployment files and commands on its result.
import { copyFile, mkdir } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { withServers } from '../servers.mjs';
import { buildShopImage, deploy, PLATFORMS } from './deployment.mjs';
import { pagesWithCommands } from './read-commands.mjs';
import { readWalkthrough } from './read-page.mjs';
import { Walk } from './walk.mjs';

const NEWEST_NEST = '12';

/** Builds the tutorial's application in `folder`. */
async function followTutorial(nest, tarball, folder) {
  await mkdir(folder);
  await copyFile(tarball, join(folder, basename(tarball)));
  const steps = await readWalkthrough();
  // The steps for one version of Nest create the project, wherever the page shows them.
  const creation = steps.filter(({ conditions }) => conditions.includes(`nest ${nest}`));
  const common = steps.filter(({ conditions }) => conditions.length === 0);
  if (creation.length === 0) throw new Error(`The tutorial has no steps for Nest ${nest}.`);
  await withServers(['postgres'], async ([{ env }]) => {
    const walk = new Walk(folder, { commonJs: nest === '11' });
    try {
      await walk.follow([...creation, ...common], [`nest ${nest}`], { DATABASE_URL: env.DB_URL });
    } finally {
      await walk.end();
    }
  });
}

async function checkDeployment(check, nest, folder) {
  const building = buildShopImage(join(folder, 'shop'), join(folder, 'image'));
  if (!(await check(`the replayed Dockerfile builds on Nest ${nest}`, () => building))) return;
  const image = await building;
  for (const [name, replay] of Object.entries(PLATFORMS))
    await check(`the replayed ${name} deployment runs a job on Nest ${nest}`, () => deploy(replay, image));
}

async function checkCommands(check, project) {
  // This module imports the library, which may not have been built when the process started.
  const { runBlock } = await import('./commands.mjs');
  for (const { path, blocks } of await pagesWithCommands()) {
    for (const block of blocks)
      await check(`the commands at ${path}:${block.line} work`, () => runBlock(block, project));
  }
}

/** Runs each check through `check(title, body)`. KINETIS_TEST_NEST selects the versions of Nest. */
export async function checkTutorial(check, { tarball }, parent) {
  async function checkOn(nest) {
    const folder = join(parent, `nest-new-${nest}`);
    if (!(await check(`the tutorial works on Nest ${nest}`, () => followTutorial(nest, tarball, folder))))
      return;
    await checkDeployment(check, nest, folder);
    if (nest === NEWEST_NEST) await checkCommands(check, join(folder, 'shop'));
  }
  // The versions run at once, because each often waits for the registry.
  await Promise.all((process.env.KINETIS_TEST_NEST || `${NEWEST_NEST},11`).split(',').map(checkOn));
}
