import * as batches from './features/batches.js';
import * as bullmq from './features/bullmq.js';
import { Deploy, type Story } from './features/deploy.js';
import * as keys from './features/keys.js';
import * as limits from './features/limits.js';
import * as operations from './features/operations.js';
import * as outbox from './features/outbox.js';
import { newSetup, SETUPS } from './features/setups.js';
import * as statuses from './features/statuses.js';
import * as steps from './features/steps.js';
import * as timers from './features/timers.js';
import { scenario } from './scenario.js';
import { current, deployOf, releasesWithFeatures, releasesWithSteps } from './versions.js';

const STORIES = { ...statuses, ...batches, ...timers, ...limits, ...outbox };
const STORIES_WITH_STEPS = { ...STORIES, ...steps, ...keys, ...operations, ...bullmq };

/** KINETIS_COMPAT_STORY selects the stories whose names begin with its value. */
function selected(stories: Record<string, Story>): Record<string, Story> {
  const start = process.env['KINETIS_COMPAT_STORY'] ?? '';
  const found = Object.entries(stories).filter(([name]) => name.startsWith(start));
  if (found.length === 0) throw new Error(`No story begins with "${start}". Check KINETIS_COMPAT_STORY.`);
  return Object.fromEntries(found);
}

for (const release of releasesWithFeatures) {
  const hasSteps = releasesWithSteps.includes(release);
  const stories = hasSteps ? STORIES_WITH_STEPS : STORIES;
  for (const versions of [
    { writer: release, reader: current },
    { writer: current, reader: release },
  ]) {
    const title = `${versions.reader.name} finishes the features of ${versions.writer.name}, and then works with it`;
    scenario(
      title,
      SETUPS,
      async (name) => new Deploy(await newSetup(name, hasSteps), versions).run(selected(stories)),
      deployOf(release),
    );
  }
}
