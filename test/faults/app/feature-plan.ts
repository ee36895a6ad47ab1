/** The queue of every job that uses a feature. The plain jobs have their own, and share the workers. */
export const FEATURE_QUEUE = 'faults-features';

/**
 * What a job of a feature is.
 * - `tracked`: pushed with `track`, directly or through the outbox.
 * - `keyed`, `untracked-keyed`: pushed with a unique key. If it has steps, it also runs as `first-step` before it sleeps.
 * - `member`, `tracked-member`: part of a batch or a flow.
 * - `onSuccess`, `onFailure`, `onFinish`: a callback.
 * - `undo`: the undo of a workflow's step.
 */
export type FeatureRole =
  | 'tracked'
  | 'debounced'
  | 'keyed'
  | 'untracked-keyed'
  | 'first-step'
  | 'scheduled'
  | 'member'
  | 'tracked-member'
  | 'onSuccess'
  | 'onFailure'
  | 'onFinish'
  | 'undo';

/** One job of a feature. */
export interface FeaturePlan {
  readonly role: FeatureRole;
  /** The name of the job, its batch, its key or its schedule. */
  readonly of: string;
  /** The number of the member, the number of the key's push, or the due time. */
  readonly step: number;
  readonly durationMs: number;
  /**
   * - `throws-once`: its first attempt throws.
   * - `fails`: it fails permanently.
   * - `fails-until-retry`: it fails permanently, until a job that `retries` its batch has started.
   */
  readonly act?: 'throws-once' | 'fails' | 'fails-until-retry' | 'retries' | undefined;
  /** The jobs of its flow whose results it must receive. */
  readonly after?: readonly string[];
}

/** How a workflow can end, with the final states of its two jobs. In `races-cancel`, the pusher cancels it at a random time. */
export const WORKFLOW_ENDINGS = {
  cancelled: { parent: 'cancelled', child: 'cancelled' },
  'fails-before-child': { parent: 'failed', child: 'cancelled' },
  succeeds: { parent: 'succeeded', child: 'succeeded' },
  'fails-after-child': { parent: 'failed', child: 'succeeded' },
  'races-cancel': { parent: 'succeeded', child: 'succeeded' },
  'child-fails': { parent: 'failed', child: 'failed' },
} as const;

export type WorkflowEnding = keyof typeof WORKFLOW_ENDINGS;

/** A workflow is a parent and its child, both with steps and undos. `durationMs` applies to each step and undo. */
export interface WorkflowPlan extends Pick<FeaturePlan, 'of' | 'durationMs'> {
  readonly ending: WorkflowEnding;
}

/** The name of a workflow's child in the history. */
export const childOf = (workflow: string): string => `${workflow}-child`;
