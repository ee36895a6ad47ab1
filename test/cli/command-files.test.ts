// @module-tag no-server
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { folderWith } from './support/config-file.js';
import { commandLine } from './support/command-line.js';

/** Leaves a trace where it is run. */
const LEAVES_TRACE = "import { writeFileSync } from 'node:fs'; writeFileSync('ran', ''); export default {};";

/** Runs `stats --config=<name>` in each folder, all in one process of the built code: Vitest has a module loader of its own. */
async function withConfigs(cases: readonly { readonly name: string; readonly folder: string }[]) {
  const script = `
    import { runCommand } from ${JSON.stringify(pathToFileURL('dist/lib/cli/run-command.js').href)};
    const results = [];
    for (const { name, folder } of ${JSON.stringify(cases)}) {
      process.chdir(folder);
      let text = '';
      const out = { write: (more) => (text += more) };
      const argv = ['stats', '--config=' + name];
      const code = await runCommand({ argv, env: {}, folder, out, err: out, stop: new AbortController().signal });
      results.push({ code, text });
    }
    console.log(JSON.stringify(results));`;
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '--eval', script]);
  const results = JSON.parse(stdout) as { code: number; text: string }[];
  return cases.map(({ name, folder }, at) => ({
    name,
    ...results[at],
    ran: existsSync(join(folder, 'ran')),
  }));
}

test('--config is the name of a file, and nothing else', async () => {
  const folder = await folderWith({ 'config.mjs': LEAVES_TRACE });
  // What a loader of modules, or a shell, would take for more than the name of a file.
  const names = [
    `data:text/javascript,${encodeURIComponent(LEAVES_TRACE)}`,
    pathToFileURL(join(folder, 'config.mjs')).href,
    'node:os',
    '$(touch ran)',
    '; touch ran',
    'config.mjs?x',
    'config.mjs#x',
    '%63onfig.mjs',
  ];
  expect(await withConfigs(names.map((name) => ({ name, folder })))).toEqual(
    names.map((name) => ({ name, code: 64, text: expect.stringContaining(name), ran: false })),
  );
});

test('a file is loaded by its very name', async () => {
  const names = ['co nfig.mjs', "con'fig$(x).mjs", 'config%2e.mjs', 'config#1?.mjs'];
  const cases = names.map(async (name) => ({ name, folder: await folderWith({ [name]: LEAVES_TRACE }) }));
  expect(await withConfigs(await Promise.all(cases))).toMatchObject(
    names.map((name) => ({ name, ran: true })),
  );
});

test.each(['\0', '$(touch ran)', 'data:,A=1', '.env/x'])('--env-file=%j is a name too', async (name) => {
  const folder = await folderWith({ '.env': '' });
  const { code, err } = await commandLine(['stats', `--env-file=${name}`], { folder });
  expect(code).toBe(64);
  expect(err).toContain('--env-file');
  expect(existsSync(join(folder, 'ran'))).toBe(false);
});

test('a file of variables changes no prototype, and no variable that is set', async () => {
  const folder = await folderWith({
    '.env': '__proto__=polluted\nconstructor=polluted\nQUEUE_CONNECTION=redis\n',
  });
  const { err } = await commandLine(['stats', '--env-file=.env'], {
    folder,
    env: { QUEUE_CONNECTION: 'no-such-driver' },
  });
  expect(err).toContain('no-such-driver');
  expect(Object.getPrototypeOf({})).toBe(Object.prototype);
  expect(Reflect.get({}, 'polluted')).toBeUndefined();
});
