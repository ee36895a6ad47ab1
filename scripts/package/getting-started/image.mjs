// Replays a Dockerfile without Docker. Each stage is a folder, and the host's Node replaces the base image.
import { cp, mkdir, readFile, stat } from 'node:fs/promises';
import { basename, join, relative, resolve } from 'node:path';
import { mustRun } from '../../run.mjs';
import { readerEnvironment } from './project.mjs';

const linesOf = (text) => text.split('\n').filter((line) => line !== '' && !line.startsWith('#'));

/** Returns a filter for `cp()` that applies the context's .dockerignore. */
async function contextFilter(context) {
  const patterns = linesOf(await readFile(join(context, '.dockerignore'), 'utf8')).map((line) => {
    if (/[!?[]|\*\*/.test(line)) throw new Error(`The replay does not support the pattern ${line}`);
    return new RegExp(`^${line.replaceAll('.', '\\.').replaceAll('*', '[^/]*')}(/|$)`);
  });
  return (path) => !patterns.some((pattern) => pattern.test(relative(context, path)));
}

async function copy(words, stage, stages, context) {
  const from = /^--from=(.+)/.exec(words[0])?.[1];
  const origin = from ? stages.find(({ name }) => name === from).root : context;
  const filter = from ? undefined : await contextFilter(context);
  const destination = words.at(-1);
  const target = join(stage.root, resolve(stage.workdir, destination));
  for (const source of words.slice(from ? 1 : 0, -1).map((path) => join(origin, path))) {
    const isFileIntoFolder = destination.endsWith('/') && (await stat(source)).isFile();
    const path = isFileIntoFolder ? join(target, basename(source)) : target;
    await cp(source, path, { recursive: true, verbatimSymlinks: true, filter });
  }
}

/** Builds the stages below `folder`, and returns the last one as `{ cwd, env, command, ports }`. */
export async function buildImage(dockerfile, context, folder) {
  const stages = [];
  for (const line of linesOf(dockerfile)) {
    const [instruction, ...words] = line.split(' ');
    const stage = stages.at(-1);
    switch (instruction) {
      case 'FROM': {
        const root = join(folder, `stage-${stages.length}`);
        stages.push({ name: words[2], root, cwd: root, workdir: '/', env: {} });
        break;
      }
      case 'WORKDIR':
        stage.workdir = resolve(stage.workdir, words[0]);
        stage.cwd = join(stage.root, stage.workdir);
        await mkdir(stage.cwd, { recursive: true });
        break;
      case 'COPY':
        await copy(words, stage, stages, context);
        break;
      case 'RUN':
        await mustRun('sh', ['-c', words.join(' ')], {
          cwd: stage.cwd,
          env: { ...readerEnvironment(), ...stage.env },
        });
        break;
      case 'ENV':
        Object.assign(stage.env, Object.fromEntries(words.map((word) => word.split('='))));
        break;
      case 'EXPOSE':
        stage.ports = words.map(Number);
        break;
      case 'CMD':
        stage.command = JSON.parse(words.join(' '));
        break;
      case 'USER': // The host does not have the image's users.
        break;
      default:
        throw new Error(`The replay does not support ${line}`);
    }
  }
  return stages.at(-1);
}
