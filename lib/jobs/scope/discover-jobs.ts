import type { FactoryProvider, InjectionToken } from '@nestjs/common';
import { type ModulesContainer, REQUEST } from '@nestjs/core';
import { JobDeclarationException, UnresolvableJobParameterException } from '../../contract/index.js';
import type { JobDefinition } from '../job-definition.js';
import { JobDelivery } from '../job-delivery.js';
import { JobSteps } from '../job-steps.js';
import { checkMethod, checkStepHelpers } from './check-method.js';
import { durabilityWarnings } from './durability-warnings.js';
import { type HandlerParameter, type MethodName, readHandlerParameters } from './handler-parameters.js';
import { MethodPlan, onlyScopedSource } from './method-plan.js';
import {
  componentsOf,
  coreModuleOf,
  type NestModule,
  prototypeOf,
  ProviderIndex,
  type ProviderWrapper,
} from './nest-container.js';
import { planProviderMethods } from './provider-methods.js';
import { markedClassOf } from './substitutes.js';

/** One method of a job class that `provideJobs()` registered. */
interface Listing {
  readonly definition: JobDefinition;
  readonly method: MethodName;
  readonly parameters: readonly HandlerParameter[];
  readonly problems: readonly string[];
}

type ModuleListing = Listing & { readonly wrapper: ProviderWrapper; readonly host: NestModule };

const LISTING = Symbol('kinetis.job-listing');

/**
 * Returns the provider that registers a method of a job.
 *
 * The provider injects the method's parameters, so Nest looks them up in the provider's module and fails at boot if one
 * is missing. It also injects REQUEST, so that neither it nor its transient dependencies are created at boot. Declaring
 * it request-scoped would not do, because later versions of Nest 11 then skip the lookup.
 */
export function listJob(definition: JobDefinition, method: MethodName = 'handle'): FactoryProvider {
  const listing: Listing = { definition, method, ...readHandlerParameters(definition, method) };
  // The delivery keeps its position, so that an index in Nest's error message is the index of the parameter.
  const inject = listing.parameters.map(({ token, optional }) =>
    isDelivery(token) || token === JobSteps ? REQUEST : optional ? { token, optional } : token,
  );
  return {
    provide: Symbol(`${definition.target.name}.${method}()`),
    useFactory: Object.assign((...resolved: unknown[]) => resolved, { [LISTING]: listing }),
    inject: [...inject, REQUEST],
  };
}

/** REQUEST is always the delivery here, so neither token needs a context. */
function isDelivery(token: InjectionToken): boolean {
  return token === JobDelivery || token === REQUEST;
}

/** Finds the jobs that a feature derives from the application's providers, as queued listeners do. */
export type JobSource = (modules: ModulesContainer) => {
  readonly plans: readonly MethodPlan[];
  readonly warnings: readonly string[];
};

const JOB_SOURCES = Symbol('kinetis.job-sources');

/** Makes `discoverJobs()` call `source` once if the application has a provider or controller with this prototype. */
export function addJobSource(prototype: object, source: JobSource): void {
  const value = [...jobSourcesOf(prototype), source];
  Reflect.defineProperty(prototype, JOB_SOURCES, { value, configurable: true });
}

function jobSourcesOf(prototype: object): readonly JobSource[] {
  // A provider may be a proxy that returns something for every key.
  const sources: unknown = Reflect.get(prototype, JOB_SOURCES);
  return Array.isArray(sources) ? sources : [];
}

export interface DiscoveredJobs {
  readonly definitions: readonly JobDefinition[];
  readonly plans: readonly MethodPlan[];
  readonly warnings: readonly string[];
}

/**
 * Finds and plans the jobs of all modules. Call it after all providers were created, in `onModuleInit` or later.
 *
 * @throws UnresolvableJobParameterException that lists every parameter that cannot be injected
 * @throws JobDeclarationException if two modules register the same class, a job has two handlers, or a method cannot work in a worker
 */
export function discoverJobs(modules: ModulesContainer): DiscoveredJobs {
  const listings = findListings(modules);
  const problems = listings.flatMap((listing) => listing.problems);
  if (problems.length > 0) {
    const count = problems.length === 1 ? '1 parameter' : `${problems.length} parameters`;
    throw new UnresolvableJobParameterException(
      `${count} of job methods cannot be injected:\n- ${problems.join('\n- ')}`,
    );
  }
  const sources = new Set(
    componentsOf(modules).flatMap(({ wrapper }) => markedClassOf(wrapper, jobSourcesOf).marks),
  );
  const derived = [...sources].map((source) => source(modules));
  const inProviders = planProviderMethods(modules);
  const plans = [
    ...listings
      .filter(({ definition, method }) => method === 'failed' || definition.hasHandle)
      .map((listing) => planListing(listing, coreModuleOf(modules))),
    ...inProviders.plans,
    ...inProviders.plans.flatMap((plan) => planUnlistedFailed(plan, listings)),
    ...derived.flatMap((each) => each.plans),
  ];
  const registered = [...listings, ...plans].filter(({ method }) => method === 'handle');
  const definitions = [...new Set(registered.map(({ definition }) => definition))];
  const withSteps = definitions.filter(({ steps }) => steps);
  // Nothing shows which job calls a provider's method, so the permission of any job counts.
  if (withSteps.length > 0 && !withSteps.some(({ allowsDecorators }) => allowsDecorators))
    for (const { wrapper } of componentsOf(modules)) checkStepHelpers(prototypeOf(wrapper));
  const warnings = [
    ...definitions.flatMap(checkOwnMethods),
    ...inProviders.warnings,
    ...derived.flatMap((each) => each.warnings),
    ...definitions.flatMap(({ args }) => args.flatMap(({ warning }) => warning ?? [])),
    ...durabilityWarnings(
      plans.map(({ wrapper }) => wrapper),
      new ProviderIndex(modules),
    ),
  ];
  return { definitions, plans, warnings };
}

function checkOwnMethods(definition: JobDefinition): string[] {
  const { steps, allowsDecorators, failedMethod } = definition;
  const prototype: object = definition.target.prototype;
  if (steps && !allowsDecorators) checkStepHelpers(prototype);
  const ofHandle = checkMethod(prototype, 'handle', definition);
  return failedMethod === null ? ofHandle : [...ofHandle, ...checkMethod(prototype, 'failed')];
}

/** A module may register a class more than once. Only the first registration counts. */
function findListings(modules: ModulesContainer): readonly ModuleListing[] {
  const found: ModuleListing[] = [];
  for (const { wrapper, host } of componentsOf(modules)) {
    const listing = (wrapper.metatype as { readonly [LISTING]?: Listing } | null)?.[LISTING];
    if (listing === undefined) continue;
    const { target, hasHandle, failedMethod } = listing.definition;
    const earlier = found.filter(({ definition }) => definition.target === target);
    const other = earlier.find((each) => each.host !== host);
    if (other !== undefined && (hasHandle || failedMethod !== null)) {
      throw new JobDeclarationException(
        `Job class ${target.name} is registered in both ${other.host.name} and ${host.name}. Its methods can get ` +
          'providers from only one module, so keep it in one provideJobs() call.',
      );
    }
    if (earlier.every(({ method }) => method !== listing.method)) found.push({ ...listing, wrapper, host });
  }
  return found;
}

/** Plans the `failed()` of a job that only `@JobHandler()` registers. No module is known that could inject providers. */
function planUnlistedFailed(
  { definition, wrapper, host }: MethodPlan,
  listings: readonly Listing[],
): MethodPlan[] {
  if (definition.failedMethod === null || listings.some((each) => each.definition === definition)) return [];
  const { parameters, problems } = readHandlerParameters(definition, 'failed');
  if (problems.length === 0 && parameters.every(({ token }) => isDelivery(token)))
    return [
      new MethodPlan(
        definition,
        'failed',
        parameters.map(() => 'delivery'),
        wrapper,
        host,
      ),
    ];
  const { name } = definition.target;
  throw new UnresolvableJobParameterException(
    `The parameters of ${name}.failed() cannot be injected. Add provideJobs(${name}) to the module that has those ` +
      `providers, or move the method to a provider with @OnJobFailed(${name}).`,
  );
}

function planListing(
  { definition, method, parameters, wrapper, host }: ModuleListing,
  core?: NestModule,
): MethodPlan {
  // Nest does not record a dependency that `useMocker()` has provided.
  const providers = wrapper.getCtorMetadata() ?? [];
  const sources = parameters.map(({ token }, index) =>
    isDelivery(token)
      ? 'delivery'
      : token === JobSteps
        ? 'steps'
        : (providers[index] ?? core?.providers.get(token)),
  );
  if (sources.includes('steps') && (definition.steps === undefined || method !== 'handle')) {
    throw new UnresolvableJobParameterException(
      `${definition.target.name}.${method}() cannot get JobSteps. Add \`steps: true\` to the job's options, and inject ` +
        'JobSteps only into handle().',
    );
  }
  return new MethodPlan(definition, method, sources, onlyScopedSource(sources) ?? wrapper, host);
}
