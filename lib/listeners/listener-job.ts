import { JobDeclarationException } from '../contract/index.js';
import { orUndefined } from '../internal/or-undefined.js';
import { type ArgumentPlan, planArgument } from '../jobs/arguments/argument-plan.js';
import { builtInCodec, type Codec, plainCodec, stringCodec } from '../jobs/arguments/built-in-codecs.js';
import { CodecFailure } from '../jobs/arguments/custom-codecs.js';
import { describeLostField, LOST_FIELD_ADVICE, privateGettersOf } from '../jobs/arguments/lost-fields.js';
import { isClass, planConstructor } from '../jobs/arguments/plan-constructor.js';
import { readHasSecrets } from '../jobs/arguments/sensitive-marks.js';
import {
  copyWireValue,
  defineOwn,
  InvalidValue,
  isWireObject,
  toWireValue,
  wrongType,
} from '../jobs/arguments/wire-value.js';
import { classChain, isNative, parseMethodParameters } from '../jobs/constructor/syntax.js';
import {
  declaredCodec,
  encodeInstance,
  hasObservable,
  type JobDefinition,
  JobDelivery,
  notSubscribed,
  rebuildJob,
  storeDefinition,
} from '../jobs/index.js';
import { EMITTED_TYPES } from '../jobs/metadata.js';
import type { EventClass, ListenerSettings } from './queued-event-options.js';

/**
 * Describes the event that a queued listener is handling. Declare a parameter of this type, at any position, to get it.
 *
 * @publicApi
 */
export class QueuedEvent {
  constructor(
    /** The name that was emitted. It differs from the listener's event name if that has a wildcard. */
    readonly name: string,
    /** The current delivery, or null if the listener runs inside `emit()`. */
    readonly delivery: JobDelivery | null,
  ) {}
}

/** A parameter that gets one of the emitted values. */
interface ValueParameter {
  /** Its stored name. It depends only on the position, because a minifier renames parameters. */
  readonly name: string;
  /** Its entry in the option `types`, or null. */
  readonly declared: unknown;
  /** The type that the compiler emitted, if any. */
  readonly emitted: unknown;
}

export interface ListenerMethod {
  readonly method: string;
  /** `event` stands for a parameter of type `QueuedEvent`. */
  readonly parameters: readonly (ValueParameter | 'event')[];
}

/** Reads the parameters of a listener's method. Throws `JobDeclarationException`, which begins with `title`. */
export function readListenerMethod(
  prototype: object,
  method: string,
  types: readonly unknown[],
  title: string,
): ListenerMethod {
  const invalid = (problem: string): Error => new JobDeclarationException(`${title}: ${problem}`);
  const listener: unknown = Reflect.get(prototype, method);
  if (typeof listener !== 'function') throw invalid(`${method} is not a method. Write it as a method.`);
  const written = parseMethodParameters(listener);
  if (written.at(-1)?.type === 'RestElement') {
    throw invalid('a rest parameter is not supported. Declare one parameter for each value of the event.');
  }
  // An override without a decorator inherits the types of the overridden method, whose values it has to accept.
  const emitted = Reflect.getMetadata(EMITTED_TYPES, prototype, method) as readonly unknown[] | undefined;
  const count = emitted?.length ?? Math.max(written.length, listener.length);
  if (types.length > count) {
    throw invalid(`types has ${types.length} entries for ${count} parameters. Remove the extra entries.`);
  }
  let values = 0;
  const parameters = Array.from({ length: count }, (_, index) => {
    const declared = types[index] ?? null;
    const type = declared ?? emitted?.[index];
    if (type === QueuedEvent) return 'event';
    if (index < types.length && types[index] === undefined) {
      throw invalid(
        `the entry of types for parameter ${index + 1} is undefined, probably because of a circular import. Move what ` +
          'it names to a separate file.',
      );
    }
    if (type === JobDelivery) {
      throw invalid(
        `parameter ${index + 1} cannot be a JobDelivery. Declare a QueuedEvent and read its delivery.`,
      );
    }
    values += 1;
    return { name: values === 1 ? 'payload' : `payload${values}`, declared, emitted: emitted?.[index] };
  });
  return { method, parameters };
}

/** Calls a listener's method. As in any call, values that no parameter takes are ignored. */
export function callListener(
  provider: object,
  { method, parameters }: ListenerMethod,
  values: readonly unknown[],
  event: QueuedEvent,
): unknown {
  const remaining = [...values];
  const args = parameters.map((parameter) => (parameter === 'event' ? event : remaining.shift()));
  return Reflect.apply(Reflect.get(provider, method) as Function, provider, args);
}

const ADVICE =
  'Emit plain data, or an instance of exactly the class that is the parameter\'s type (not from "import type"). ' +
  'Otherwise give the parameter an entry in @OnQueuedEvent(event, { types: [...] }): Object for a value that ' +
  'contains dates, bigints or buffers, or a codec for anything else.';
const CHANGE_ADVICE = 'use the option "types" to give the parameter a codec that reads both forms';
const MARK_ADVICE = 'give the listener the option "sensitive: true"';

/**
 * Defines the job of one listener. Each listener has its own job class, so that it has its own name, options and
 * arguments. The arguments are the emitted name and then one value for each parameter.
 *
 * @throws JobDeclarationException if the type of a parameter is not serializable
 */
export function defineListenerJob(
  id: string,
  listener: ListenerMethod,
  settings: ListenerSettings,
): JobDefinition {
  const parameters = listener.parameters.filter((parameter) => parameter !== 'event');
  const valuesOf = (job: object): unknown[] => parameters.map(({ name }): unknown => Reflect.get(job, name));
  const target = class {
    constructor(
      readonly event: string,
      ...values: unknown[]
    ) {
      for (const [index, { name }] of parameters.entries()) Reflect.set(this, name, values[index]);
    }

    async handle(provider: object, delivery: JobDelivery): Promise<unknown> {
      const result = await callListener(
        provider,
        listener,
        valuesOf(this),
        new QueuedEvent(this.event, delivery),
      );
      // A listener must do the same in a worker as inside `emit()`, which does not subscribe.
      return hasObservable(result)
        ? JobDelivery.warnOfObservable(delivery, notSubscribed(`Listener ${id}`))
        : result;
    }
  };
  Object.defineProperty(target, 'name', { value: id });
  const event = { property: 'event', parameter: 'event', sensitive: false, optional: false, warning: null };
  const args = [
    planArgument({ ...event, job: id, codec: stringCodec, advice: 'Emit an event whose name is a string.' }),
    ...parameters.map((parameter) => planValue(id, parameter, settings.sensitive)),
  ];
  const group = settings.group && ((job: unknown) => settings.group?.(...valuesOf(job as object)));
  return storeDefinition(
    { ...settings, group },
    {
      target,
      name: id,
      origin: 'listener',
      args,
      hasHandle: true,
      inject: null,
      failedMethod: null,
    },
  );
}

/** Every value is optional. For a missing one, the listener gets undefined, as it would inside `emit()`. */
function planValue(id: string, parameter: ValueParameter, isMarked: boolean): ArgumentPlan {
  const { name } = parameter;
  const codec = codecFor(id, parameter, isMarked);
  const { parts } = codec;
  const sensitive = isMarked || hasSecretsOutsideParts(parameter, parts !== undefined);
  const warning = parts?.flatMap((part) => part.warning ?? []).join(' ') || null;
  const plan = { property: name, parameter: name, sensitive, optional: true, warning, parts };
  return planArgument({
    ...plan,
    job: id,
    codec,
    advice: ADVICE,
    changeAdvice: CHANGE_ADVICE,
    markAdvice: MARK_ADVICE,
  });
}

/** The parts of an event keep the marks of its class and its superclasses. Any other mark applies to the whole value. */
function hasSecretsOutsideParts({ declared, emitted }: ValueParameter, hasParts: boolean): boolean {
  const stored = declared ?? emitted;
  const inParts: readonly unknown[] = hasParts && isClass(stored) ? classChain(stored) : [];
  return [declared, emitted].some((type) => !inParts.includes(type) && readHasSecrets(type));
}

type ValueCodec = Codec & Pick<ArgumentPlan, 'parts'>;

function codecFor(id: string, { name, declared, emitted }: ValueParameter, isInSecret: boolean): ValueCodec {
  const type = declared ?? emitted;
  if (isEventClass(type)) return eventClassCodec(id, name, type, isInSecret);
  if (declared !== null) return declaredCodec(`Listener ${id}: the entry of types for "${name}"`, declared);
  return builtInCodec(emitted) ?? plainCodec;
}

/** False for a class that has a built-in codec, or that is itself a codec or a schema. */
function isEventClass(type: unknown): type is EventClass {
  if (!isClass(type) || builtInCodec(type) !== null) return false;
  return !('~standard' in type || ('encode' in type && 'decode' in type));
}

/**
 * Stores an instance of exactly this class as its constructor's arguments, like a job. If the constructor has no
 * parameters, it stores the instance's own properties, and assigns them to a new instance. It accepts null.
 */
function eventClassCodec(id: string, name: string, target: EventClass, isInSecret: boolean): ValueCodec {
  const title = `Listener ${id}: event class ${target.name}`;
  if (isNative(target)) {
    throw new JobDeclarationException(
      `${title} is built in and is not serializable. Emit an id or a plain object instead.`,
    );
  }
  const job = `${id}, event class ${target.name}`;
  const args = planConstructor(target, null, { title, isJob: false, job, prefix: `${name}.`, isInSecret });
  const type = { name: job, target, args, privateGetters: privateGettersOf({ name: job, target, args }) };
  // emit() can only log the error of a push, so the event would be lost. A sample finds most such fields at the boot.
  // There is none if the constructor needs real arguments.
  const sample = args.length > 0 && orUndefined(() => new target(...args.map(() => '1')));
  const generated = sample && describeLostField(type, sample);
  if (generated) throw new JobDeclarationException(`${title} has ${generated}. ${LOST_FIELD_ADVICE}`);
  return {
    parts: args.length > 0 ? args : undefined,
    encode(value, budget, undefinedArgs) {
      if (value === null) return null;
      if (typeof value !== 'object' || Object.getPrototypeOf(value) !== target.prototype) {
        throw value instanceof target
          ? new InvalidValue(`an instance of a subclass of ${target.name}`)
          : wrongType(value, `an instance of ${target.name}`);
      }
      if (args.length === 0) return toWireValue(Object.fromEntries(Object.entries(value)), budget);
      const lost = describeLostField(type, value);
      if (lost !== undefined) throw new CodecFailure(`an event with ${lost}`, LOST_FIELD_ADVICE);
      return encodeInstance(type, value, budget, undefinedArgs);
    },
    decode(value, undefinedArgs) {
      const stored = copyWireValue(value);
      if (stored === null) return null;
      if (!isWireObject(stored)) throw wrongType(stored, `the arguments of ${target.name}`);
      if (args.length > 0) return rebuildJob(type, { args: value as typeof stored, undefinedArgs });
      const instance = rebuildJob(type, { args: {} });
      if (Object.entries(stored).every(([key, each]) => defineOwn(instance, key, each))) return instance;
      throw new InvalidValue(`an object whose properties cannot be set on a new ${target.name}`);
    },
  };
}
