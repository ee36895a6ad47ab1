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
