import { JobDeclarationException, type WireValue } from '../contract/index.js';
import { type PlanSubject, planValue } from '../jobs/arguments/argument-plan.js';
import {
  type Codec,
  decodePlain,
  encodePlain,
  plainCodec,
  stringCodec,
} from '../jobs/arguments/built-in-codecs.js';
import { codecForDeclaration, codecForEmittedType } from '../jobs/arguments/choose-codec.js';
import { classFit, planArguments } from '../jobs/arguments/plan-constructor.js';
import { encodeArguments, rebuildInstance } from '../jobs/arguments/serialize.js';
import { isPlainObject, kindOf, Refusal } from '../jobs/arguments/wire-value.js';
import type { ArgumentPlan } from '../jobs/index.js';
import type { ListenerParameter } from './listener-parameters.js';
import type { EventClass } from './queued-event-options.js';

/** The name on the wire of what was emitted. */
const EVENT = 'event';

const MEND =
  "Emit wire values, or an instance of the very class that is the parameter's type (imported as a value, not with " +
  'import type), or say how it travels with @OnQueuedEvent(event, { types: [...] }).';

/**
 * How the values of an event travel to one listener: the emitted name, then a value for each parameter. A value that is
 * missing or undefined is left out: the listener gets undefined, as it would inside `emit()`.
 *
 * @throws JobDeclarationException where a parameter's type has no wire form
 */
export function planPayload(
  id: string,
  parameters: readonly ListenerParameter[],
  sensitive: boolean,
): readonly ArgumentPlan[] {
  const subject: PlanSubject = { declared: `Listener ${id}`, pushed: `Job ${id}`, argsOption: null };
  const name = {
    name: EVENT,
    sensitive: false,
    of: 'method',
    mend: 'Emit an event whose name is text.',
  } as const;
  const plans: ArgumentPlan[] = [
    {
      index: 0,
      parameter: EVENT,
      property: EVENT,
      sensitive: false,
      warning: null,
      optional: false,
      ...planValue(subject, name, stringCodec),
    },
  ];
  for (const parameter of parameters) {
    if (parameter.kind === 'value') plans.push(planEmitted(subject, parameter, plans.length, sensitive));
  }
  return plans;
}

function planEmitted(
  subject: PlanSubject,
  parameter: ListenerParameter & { readonly kind: 'value' },
  index: number,
  sensitive: boolean,
): ArgumentPlan {
  const { name } = parameter;
  const { codec, parts } = codecFor(subject, parameter);
  const warnings = parts?.flatMap(({ warning }) => warning ?? []) ?? [];
  return {
    index,
    parameter: name,
    property: name,
    sensitive,
    warning: warnings.length === 0 ? null : warnings.join(' '),
    optional: true,
    ...(parts === undefined ? {} : { parts }),
    ...planValue(subject, { name, sensitive, of: 'method', mend: MEND }, codec),
  };
}

interface ChosenCodec {
  readonly codec: Codec;
  readonly parts?: readonly ArgumentPlan[];
}

function codecFor(
  subject: PlanSubject,
  { name, declared, emitted }: ListenerParameter & { readonly kind: 'value' },
): ChosenCodec {
  if (declared !== null) {
    return isEventClass(declared)
      ? instances(subject, declared)
      : { codec: codecForDeclaration(declared, `${subject.declared}, types, "${name}"`) };
  }
  const codec = codecForEmittedType(emitted);
  return codec === plainCodec && isEventClass(emitted) ? instances(subject, emitted) : { codec };
}

/** A class of the application, and not one of those that have a wire form, or say how theirs is. */
function isEventClass(type: unknown): type is EventClass {
  if (typeof type !== 'function' || codecForEmittedType(type) !== plainCodec) return false;
  const isCodec = '~standard' in type || ('encode' in type && 'decode' in type);
  return !isCodec && classFit(type) !== 'unknown';
}

/** Its constructor's arguments by name, or its own properties where it has none: those are open to whoever sees arguments. */
function instances({ declared, pushed }: PlanSubject, target: EventClass): ChosenCodec {
  const codec = instanceCodec(target, {
    declared: `${declared}: event class ${target.name}`,
    pushed: `${pushed}, event class ${target.name}`,
    argsOption: null,
  });
  return codec.parts.length === 0 ? { codec } : { codec, parts: codec.parts };
}

// oxlint-disable-next-line typescript/no-explicit-any -- its arguments are checked by their plans
type AnyConstructor = new (...args: any[]) => object;

/** How the instances of one class travel. */
export interface InstanceCodec extends Codec {
  /** Its constructor's arguments; empty where its own properties travel instead. */
  readonly parts: readonly ArgumentPlan[];
}

/**
 * For a value that is an instance of exactly this class: its constructor's arguments travel as those of a job do, and the
 * class is made anew from them. One whose constructor takes none travels by its own properties, which are assigned to a
 * new instance. null passes, for `UserRegistered | null`.
 *
 * @throws JobDeclarationException where an argument cannot be read back from an instance
 */
export function instanceCodec(target: AnyConstructor, subject: PlanSubject): InstanceCodec {
  refuseNative(target, subject);
  const parts = planArguments(target, null, subject);
  // In messages, which begin with "Job".
  const shape = { name: subject.pushed.replace(/^Job /, ''), target, args: parts };
  const byProperties = parts.length === 0;
  return {
    parts,
    encode(value: unknown): WireValue | Refusal {
      if (value === null) return null;
      if (!isInstance(value, target)) return misfit(value, target);
      return byProperties ? encodePlain(ownValues(value)) : encodeArguments(shape, value).args;
    },
    decode(value: WireValue): unknown {
      if (value === null) return null;
      const copy = decodePlain(value);
      if (copy instanceof Refusal) return copy;
      if (!isWireObject(copy)) {
        const problem = `${kindOf(value)} where the arguments of ${target.name} are expected`;
        return new Refusal(problem, null, 'argument-type');
      }
      return byProperties ? assign(rebuildInstance(shape, {}), copy) : rebuildInstance(shape, copy);
    },
  };
}

type WireObject = { readonly [key: string]: WireValue };

function isWireObject(value: WireValue): value is WireObject {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** A field that is only declared holds undefined, which a new instance has by itself. */
function ownValues(instance: object): object {
  return Object.fromEntries(Object.entries(instance).filter(([, value]) => value !== undefined));
}

/** As own data, so that no key reaches the prototype or a setter. */
function assign(instance: object, values: WireObject): object | Refusal {
  for (const [key, value] of Object.entries(values)) {
    const own = { value, writable: true, enumerable: true, configurable: true };
    if (!Reflect.defineProperty(instance, key, own)) {
      return new Refusal('what its class does not let be assigned to a new instance');
    }
  }
  return instance;
}

function isInstance(value: unknown, target: AnyConstructor): value is object {
  return typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === target.prototype;
}

function misfit(value: unknown, target: AnyConstructor): Refusal {
  const expected = `where an instance of ${target.name} is expected`;
  if (value instanceof target) return new Refusal(`an instance of a subclass ${expected}`);
  const plain = typeof value === 'object' && value !== null && isPlainObject(value);
  const came = plain || typeof value !== 'object' ? kindOf(value) : 'an instance of another class';
  return new Refusal(`${came} ${expected}`, null, 'argument-type');
}

/** Map, Buffer, Error and their like keep what they hold where nothing can read it back. */
function refuseNative(target: AnyConstructor, { declared }: PlanSubject): void {
  if (!/\{\s*\[native code\]\s*\}$/.test(Function.prototype.toString.call(target))) return;
  throw new JobDeclarationException(
    `${declared}: expected a type that has a wire form, came ${target.name}. Pass what identifies it: an id, a plain object.`,
  );
}
