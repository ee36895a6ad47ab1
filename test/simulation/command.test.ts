// @module-tag no-server
// @module-tag release
import { expect, it } from 'vitest';
import { runNode } from '../../scripts/run.mjs';
import { withSimulation } from '../../scripts/test-simulation.mjs';

it('gives a seed the same run, whatever ran before it', { timeout: 120_000 }, () =>
  withSimulation(async (file) => {
    const storyOf = async (...flags: string[]) =>
      (await runNode([file, '--story', ...flags], { capture: true })).output.split(/^Seeds /m)[0];
    const story = await storyOf('--seed=4', '--runs=12');
    expect(story).toContain('FAULT');
    expect((await storyOf('--seed=1', '--runs=15')).slice(-story.length)).toBe(story);
  }),
);

it('repeats a case of the sweep by its name', { timeout: 120_000 }, () =>
  withSimulation(async (file) => {
    const storiesOf = async (...flags: string[]) =>
      (await runNode([file, '--story', ...flags], { capture: true })).output.split(/^(?=Case )/m);
    const name = 'delayed/cancel/one-server';
    const swept = await storiesOf('--sweep', `--stories=^${name}`);
    const [, hit] = swept.join('').match(new RegExp(`Case ${name}/(kill-after@\\d+)`)) ?? [];
    const recoveryOf = (story: string) => story.split('--- The faults stop.')[0];
    const [alone] = await storiesOf(`--case=${name}/${hit}`);
    expect(alone).toContain('FAULT kill');
    expect(swept.map(recoveryOf)).toContain(recoveryOf(alone));
  }),
);
