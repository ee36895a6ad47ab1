import { defineJob, Job } from '@kinetis/nestjs-queue';

/** `act` names what the handler does, or several things joined by `+`, in isolated-app.module.ts. */
export interface Act {
  readonly act: string;
  readonly secret?: string;
}

const HEAVY = { queue: 'heavy', isolated: true, sensitive: ['secret'] } as const;

export class Heavy extends defineJob<Act>('Heavy', HEAVY) {}
export class Timed extends defineJob<Act>('Timed', { ...HEAVY, timeoutSeconds: 1 }) {}
/** Shares keys with its parent, and starts at once because it needs no child. */
@Job({ name: 'Successor', queue: 'heavy', isolated: false, timeoutSeconds: 5 })
export class Successor extends Timed {}
export class Patient extends defineJob<Act>('Patient', { ...HEAVY, timeoutSeconds: 5 }) {}
export class Bounded extends defineJob<Act>('Bounded', { ...HEAVY, isolated: { maxMemoryMb: 300 } }) {}
export class TooBounded extends defineJob<Act>('TooBounded', { ...HEAVY, isolated: { maxMemoryMb: 1 } }) {}
export class Plain extends defineJob<Act>('Plain', { queue: 'plain', sensitive: ['secret'] }) {}
export class Workflow extends defineJob<Act>('Workflow', { queue: 'plain', steps: true }) {}
