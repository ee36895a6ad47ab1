import type { InjectionToken } from '@nestjs/common';
import { ownerOf, parameterName, parseMethodParameters } from '../constructor/syntax.js';
import type { JobDefinition } from '../job-definition.js';
import {
  EMITTED_TYPES,
  INJECTED_PARAMETERS,
  type InjectedParameter,
  OPTIONAL_PARAMETERS,
  ownMetadataList,
} from '../metadata.js';

/** The methods of a job that get providers. `first` is the index of the first injected parameter. */
const METHODS = {
  handle: { decorator: '@Handle()', option: '@Job({ inject: [...] })', first: 0 },
  failed: { decorator: '@OnJobFailed()', option: '@OnJobFailed({ inject: [...] })', first: 1 },
} as const;

export type MethodName = keyof typeof METHODS;

export interface HandlerParameter {
  /** It can also be a `forwardRef()`, which Nest accepts although its types do not say so. */
  readonly token: InjectionToken;
  readonly optional: boolean;
}

/** A parameter, or sentences that say why it cannot be injected. */
type ParameterOrProblem = HandlerParameter | string;

/**
 * With ESM or SWC, a class that is a parameter's type is read while the two files are still loading, and that throws.
 * `InstanceType<…>` is the same type, but no compiler emits the class for it.
 */
const CIRCULAR_IMPORT_ADVICE =
  'If the class and the job import each other, move the handler into the class with @JobHandler(), or declare the parameter as ' +
  '"@Inject(forwardRef(() => TheClass)) name: InstanceType<typeof TheClass>".';

/** Reads what to inject into a job's method from its `inject` option, or from `@Inject()` and the emitted types. */
export function readHandlerParameters(
  definition: JobDefinition,
  name: MethodName,
): { readonly parameters: readonly HandlerParameter[]; readonly problems: readonly string[] } {
  if (name === 'handle' && !definition.hasHandle) return { parameters: [], problems: [] };
  const title = `${definition.target.name}.${name}()`;
  // The metadata of an overridden method does not apply to its override.
  const owner = ownerOf(definition.target.prototype as object, name);
  const method: unknown = owner && Reflect.get(owner, name);
  if (owner === null || typeof method !== 'function') {
    return {
      parameters: [],
      problems: [`${title}: The class has no such method. Write it as a method, not a property.`],
    };
  }
  const inject = injectOptionOf(definition, name);
  const found =
    inject === null ? fromMetadata(definition, name, owner, method) : fromInject(inject, name, method);
  const problems = found.flatMap((problem, offset) => {
    if (typeof problem !== 'string') return [];
    const index = offset + METHODS[name].first;
    const parameter = parameterName(parseMethodParameters(method)[index]);
    return `${title}, parameter ${index + 1}${parameter === null ? '' : ` "${parameter}"`}: ${problem}`;
  });
  return { parameters: problems.length > 0 ? [] : (found as readonly HandlerParameter[]), problems };
}

function injectOptionOf(definition: JobDefinition, name: MethodName): readonly unknown[] | null {
  return name === 'handle' ? definition.inject : (definition.failedMethod?.inject ?? null);
}

function fromInject(
  inject: readonly unknown[],
  name: MethodName,
  method: Function,
): readonly ParameterOrProblem[] {
  const { option, first } = METHODS[name];
  const count = method.length - first;
  return Array.from({ length: Math.max(inject.length, count) }, (_, index) => {
    const entry = inject[index];
    if (index >= inject.length)
      return `${option} has ${inject.length} tokens for ${count} parameters. Add its token.`;
    if (entry === undefined || entry === null) {
      return (
        `Its token in ${option} is undefined, probably because of a circular import. Write the token as ` +
        '"forwardRef(() => TheClass)", and the parameter as "name: InstanceType<typeof TheClass>".'
      );
    }
    return typeof entry === 'object' && 'token' in entry
      ? { token: entry.token as InjectionToken, optional: Reflect.get(entry, 'optional') === true }
      : { token: entry as InjectionToken, optional: false };
  });
}

function fromMetadata(
  definition: JobDefinition,
  name: MethodName,
  prototype: object,
  method: Function,
): readonly ParameterOrProblem[] {
  const { option, first } = METHODS[name];
  const types = emittedTypes(prototype, name);
  const count = Math.max((types ?? method).length - first, 0);
  return Array.from({ length: count }, (_, offset) => {
    const index = offset + first;
    const optional = ownMetadataList(OPTIONAL_PARAMETERS, prototype).includes(index);
    const token = injectedToken(definition, name, prototype, index);
    if (token === null) {
      return (
        'Nest stores @Inject() by position only, and another method of the class has a parameter at this position. ' +
        `Use ${option} for ${name}().`
      );
    }
    // `@Inject()` without an argument records the type of the method, which is Function.
    if (token !== undefined && token !== Function) return { token: token as InjectionToken, optional };
    if (types === undefined) return missingTypes(definition, name);
    return typeProblem(types[index], option) ?? { token: types[index] as InjectionToken, optional };
  });
}

function emittedTypes(prototype: object, name: MethodName): readonly unknown[] | undefined {
  return Reflect.getOwnMetadata(EMITTED_TYPES, prototype, name) as readonly unknown[] | undefined;
}

/**
 * Returns the token of a parameter's `@Inject()`, undefined if it has none, or null if that is ambiguous. Nest stores
 * the token without the method's name, so it may belong to the job's other method.
 */
function injectedToken(
  definition: JobDefinition,
  name: MethodName,
  prototype: object,
  index: number,
): unknown {
  const tokens = ownMetadataList<InjectedParameter>(INJECTED_PARAMETERS, prototype)
    .filter((entry) => entry.index === index)
    .map(({ param }) => param);
  const [token] = tokens;
  if (tokens.length !== 1) return tokens.every((each) => each === token) ? token : null;
  const other = name === 'handle' ? 'failed' : 'handle';
  const isInjected =
    (other === 'handle' || definition.failedMethod !== null) && injectOptionOf(definition, other) === null;
  const otherTypes = (isInjected && emittedTypes(prototype, other)) || [];
  if (index < METHODS[other].first || index >= otherTypes.length) return token;
  // Both methods have a parameter here. The token belongs to the one whose type does not identify a provider.
  const needsToken = typeProblem(emittedTypes(prototype, name)?.[index]) !== null;
  if (needsToken === (typeProblem(otherTypes[index]) !== null)) return null;
  return needsToken ? token : undefined;
}

/** If the constructor has emitted types, the compiler is set up correctly, and only the decorator is missing. */
function missingTypes({ target }: JobDefinition, name: MethodName): string {
  const { decorator, option } = METHODS[name];
  return Reflect.hasOwnMetadata(EMITTED_TYPES, target)
    ? `Its type is unknown, because ${name}() has no decorator. Add ${decorator} to the method.`
    : `Its type is unknown. Add ${decorator} to ${name}(), and compile with tsc or SWC and emitDecoratorMetadata. ` +
        `esbuild and tsx emit no types, so use ${option} with them.`;
}

const BUILT_IN_TYPES: ReadonlySet<unknown> = new Set([
  String,
  Number,
  Boolean,
  Symbol,
  BigInt,
  Array,
  Date,
  Map,
  Set,
  WeakMap,
  WeakSet,
  Promise,
  RegExp,
  Error,
  ArrayBuffer,
  Uint8Array,
  Buffer,
  AbortSignal,
]);

/** Says why an emitted type does not identify a provider. Returns null for a class of the application. */
function typeProblem(type: unknown, option = ''): string | null {
  const useToken = `name the provider with @Inject(token) or ${option}.`;
  if (type === Object) {
    return (
      'Its type is an interface, a union, any or unknown, or a class from "import type" or from a circular import. ' +
      `Use a class with a regular import, or ${useToken} ${CIRCULAR_IMPORT_ADVICE}`
    );
  }
  if (type === undefined || type === null) {
    return `Its type is undefined, probably because of a circular import. ${CIRCULAR_IMPORT_ADVICE} Otherwise ${useToken}`;
  }
  if (type === Function)
    return `Its type is a function or comes from "import type". Use a regular import, or ${useToken}`;
  if (typeof type !== 'function') return `Its type is an enum, not a class. Use a class, or ${useToken}`;
  if (!BUILT_IN_TYPES.has(type)) return null;
  return `Its type is ${type.name}, which is not a provider. Pass data to the job's constructor, or ${useToken}`;
}
