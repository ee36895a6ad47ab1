import { InvalidQueueArgumentException, QueueConfigurationException } from '../../contract/index.js';
import { parseOptions } from '../../internal/options.js';
import type { JobDefinition } from '../../jobs/index.js';
import {
  type CheckedPush,
  checkPush,
  DEFAULT_CONNECTION,
  definitionOfPushed,
  type PushOptions,
  type PushRequest,
  type QueueConnection,
  templateOf,
} from '../../queue/index.js';
import type { Fireable } from './firing.js';
import {
  checkTiming,
  DECLARATION,
  parseSettings,
  type Rules,
  type ScheduleDeclaration,
  type ScheduleOptions,
} from './schedule-options.js';
import { type ScheduleState, withPlan } from './schedule-record.js';

/** The validated argument of `provideSchedules()`. */
export class DeclaredSchedule {
  readonly name: string;
  readonly rules: Rules;
  /** Begins an error message. */
  readonly description: string;
  readonly #declaration: ScheduleDeclaration;
  readonly #options: PushOptions;
  #sample: PushRequest | null = null;

  constructor(declaration: ScheduleDeclaration) {
    const Exception = QueueConfigurationException;
    this.name = parseOptions('provideSchedules()', DECLARATION, declaration, Exception).name;
    this.description = `The schedule "${this.name}"`;
    this.#declaration = declaration;
    const { rules, push } = parseSettings(
      this.description,
      declaration,
      Object.keys(DECLARATION.entries),
      Exception,
    );
    this.rules = rules;
    this.#options = push;
  }

  get definition(): JobDefinition {
    return this.#sampled().definition;
  }

  get connection(): string {
    return this.#declaration.connection ?? this.definition.connection ?? DEFAULT_CONNECTION;
  }

  get queue(): string {
    return this.#options.queue ?? this.definition.queue;
  }

  /** Throws if the schedule could not fire on its connection. */
  async check(connection: QueueConnection): Promise<void> {
    await checkTiming(connection, this.description, this.name, this.rules, QueueConfigurationException);
    assertBelongsTo(connection, this.#sampled());
    templateOf(checkPush(this.#sampled(), connection), connection.backend);
    // A backend that runs jobs inside the push has no worker, so nothing fires there.
    if (connection.backend.capabilities.delivers) connection.state(this.description);
  }

  /** No request is in progress when a schedule fires, so no metadata is captured. */
  on(connection: QueueConnection): Fireable {
    return {
      name: this.name,
      rules: this.rules,
      templateAt: (time) => {
        const request = this.#requestAt(time);
        assertBelongsTo(connection, request);
        return templateOf(checkPush(request, connection), connection.backend);
      },
    };
  }

  /** Records that this schedule is declared now. It replaces a run-time schedule of the same name. */
  seenIn(state: ScheduleState | null, now: number): Promise<ScheduleState> {
    return withPlan(
      this.name,
      state,
      { ...this.rules, job: this.definition.name, queue: this.queue },
      null,
      now,
    );
  }

  #sampled(): PushRequest {
    return (this.#sample ??= this.#requestAt(Date.now()));
  }

  #requestAt(time: number): PushRequest {
    const call = this.description;
    const job = this.#declaration.job(new Date(time));
    return { job, definition: definitionOfPushed(job, call), options: this.#options, call };
  }
}

/** Validates a run-time schedule, and returns what `withPlan()` stores of it. */
export async function planOf(
  connection: QueueConnection,
  call: string,
  name: string,
  options: ScheduleOptions,
) {
  const { rules, push } = parseSettings(call, options, ['job'], InvalidQueueArgumentException);
  const request = {
    job: options.job,
    definition: definitionOfPushed(options.job, call),
    options: push,
    call,
  };
  assertBelongsTo(connection, request);
  const template = templateOf(connection.pusher.check([request])[0] as CheckedPush, connection.backend);
  await checkTiming(connection, call, name, rules, InvalidQueueArgumentException);
  const followsJob = push.queue === undefined;
  return { plan: { ...rules, job: template.body.class, queue: template.queue, followsJob }, template };
}

/** A schedule pushes only to its own connection. */
function assertBelongsTo({ name }: QueueConnection, { definition, call }: PushRequest): void {
  if (definition.connection === null || definition.connection === name) return;
  throw new InvalidQueueArgumentException(
    `${call}: job ${definition.name} belongs to the connection "${definition.connection}", but the schedule belongs to ` +
      `"${name}". Create the schedule on the job's connection.`,
  );
}
