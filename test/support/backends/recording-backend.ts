import type { NewJob } from '../../../lib/contract/index.js';
import { ScriptedBackend } from './scripted-backend.js';

/** Delivers every job with a fixed number of earlier attempts. */
export class Attempted extends ScriptedBackend {
  constructor(
    readonly attempts: number,
    readonly counts = true,
  ) {
    super();
  }

  override get capabilities() {
    return { ...super.capabilities, countsCrashes: this.counts };
  }

  override store(jobs: readonly NewJob[]) {
    return super.store(jobs.map((job) => ({ ...job, header: { ...job.header, attempts: this.attempts } })));
  }
}
