import * as batches from './features/batches.js';
import { Deploy } from './features/deploy.js';
import * as limits from './features/limits.js';
import * as outbox from './features/outbox.js';
import { newSetup, SETUPS } from './features/setups.js';
import * as statuses from './features/statuses.js';
import * as timers from './features/timers.js';
import { scenario } from './scenario.js';
import { current, releasesWithFeatures } from './versions.js';

const STORIES = { ...statuses, ...batches, ...timers, ...limits, ...outbox };

for (const release of releasesWithFeatures) {
  for (const versions of [
    { writer: release, reader: current },
    { writer: current, reader: release },
  ]) {
    const title = `${versions.reader.name} finishes the features of ${versions.writer.name}, and then works with it`;
    scenario(title, SETUPS, async (name) => new Deploy(await newSetup(name), versions).run(STORIES));
  }
}
