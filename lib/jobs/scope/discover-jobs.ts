import type {
  FactoryProvider,
  ForwardReference,
  InjectionToken,
  OptionalFactoryDependency,
} from '@nestjs/common';
import { type ModulesContainer, REQUEST } from '@nestjs/core';
import { JobDeclarationException, UnresolvableJobParameterException } from '../../contract/index.js';
import type { JobDefinition } from '../job-definition.js';
import { durabilityWarnings } from './durability-warnings.js';
import {
  FAILED,
  HANDLE,
  type HandlerParameter,
  type HandlerParameters,
  type JobMethod,
  type ParameterProblem,
  readHandlerParameters,
} from './handler-parameters.js';
import { HandlerPlan } from './method-plan.js';
import type { NestModule, ProviderWrapper } from './nest-container.js';
import { ProviderIndex } from './provider-index.js';

/** A method of a job class as one module lists it. */
export interface JobListing extends HandlerParameters {
  readonly definition: JobDefinition;
  readonly method: JobMethod;
}

const LISTING = Symbol('kinetis.job-listing');

/**
 * The provider that lists a job: it asks for what `handle()` needs, so that the container looks it up as this module
 * sees it, and fails at boot where it cannot. Its own token is known to nobody else.
 *
 * It asks for REQUEST too, last: so it is never made at boot, and neither are the transient providers below it, while
 * its dependencies are looked up at boot on every Nest. (Later 11.x skip the look-up for a provider that is itself
 * request-scoped or transient.)
 */
export function listJob(definition: JobDefinition): FactoryProvider {
  return listMethod(definition, HANDLE);
}

/** The provider for what the method needs that `@OnJobFailed()` marks; none where the job has no such method. */
export function listFailedMethod(definition: JobDefinition): readonly FactoryProvider[] {
  return definition.onFailed == null ? [] : [listMethod(definition, FAILED)];
}

function listMethod(definition: JobDefinition, method: JobMethod): FactoryProvider {
  const { parameters, problems } = readHandlerParameters(definition, method);
  const listing: JobListing = { definition, method, parameters, problems };
  const useFactory = (...resolved: unknown[]): unknown[] => resolved;
  return {
    provide: Symbol(`${definition.target.name}.${method.name}()`),
    useFactory: Object.assign(useFactory, { [LISTING]: listing }),
    inject: [...(problems.length === 0 ? parameters : []).map(dependency), REQUEST],
  };
}

/** The listing that a provider's factory carries, null for any other provider. */
export function listingOf(factory: unknown): JobListing | null {
  if (typeof factory !== 'function') return null;
  const listing = Reflect.get(factory, LISTING) as JobListing | undefined;
  return listing ?? null;
}

function dependency(parameter: HandlerParameter): InjectionToken | OptionalFactoryDependency {
  // The delivery keeps its place, so that an index in Nest's message is the parameter's.
  if (parameter.kind === 'delivery') return REQUEST;
  // Nest takes a forward reference as a factory's dependency; its types do not say so.
  const token = parameter.token as Exclude<typeof parameter.token, ForwardReference>;
  return parameter.optional ? { token, optional: true } : token;
}

/** The jobs that an application lists, each once. */
export interface DiscoveredJobs {
  readonly definitions: readonly JobDefinition[];
  readonly plans: readonly HandlerPlan[];
  /** For the log: what will work otherwise than it looks. */
  readonly warnings: readonly string[];
}

interface Found {
  readonly listing: JobListing;
  readonly wrapper: ProviderWrapper;
  readonly host: NestModule;
}

/**
 * Finds what `provideJobs` listed in any module of the application and plans it. Call it when all providers were made
 * (`onModuleInit` or later). Throws one `UnresolvableJobParameterException` for the parameters of all jobs that name no
 * provider, and `JobDeclarationException` for a class that two modules list.
 */
export function discoverJobs(modules: ModulesContainer): DiscoveredJobs {
  const found = oncePerClass(findListings(modules));
  const problems = found.flatMap(({ listing }) => listing.problems);
  if (problems.length > 0) throw unresolvableParameters(problems);
  const definitions = found.flatMap(({ listing }) => (listing.method === HANDLE ? [listing.definition] : []));
  return {
    definitions,
    plans: found.map(({ listing, wrapper, host }) => new HandlerPlan(listing, wrapper, host)),
    warnings: [
      ...definitions.flatMap(({ args }) => args.flatMap(({ warning }) => warning ?? [])),
      ...durabilityWarnings(
        found.map(({ wrapper }) => wrapper),
        new ProviderIndex(modules),
      ),
    ],
  };
}

function findListings(modules: ModulesContainer): Found[] {
  const found: Found[] = [];
  for (const host of modules.values()) {
    for (const wrapper of host.providers.values()) {
      const listing = listingOf(wrapper.metatype);
      if (listing !== null) found.push({ listing, wrapper, host });
    }
  }
  return found;
}

function oncePerClass(found: readonly Found[]): readonly Found[] {
  const byClass = new Map<JobDefinition['target'], Found[]>();
  for (const each of found) {
    const { target } = each.listing.definition;
    const known = byClass.get(target) ?? [];
    const [first = each] = known;
    if (first.host === each.host) {
      const again = known.some(({ listing }) => listing.method === each.listing.method);
      if (!again) byClass.set(target, [...known, each]);
    } else {
      throw new JobDeclarationException(
        `Expected one module to list job ${target.name}; ${first.host.name} and ${each.host.name} both do. Its ` +
          'handle() sees the providers of the module that lists it: keep provideJobs in one, and import that module.',
      );
    }
  }
  return [...byClass.values()].flat();
}

/** One exception for the problems of all listed jobs. */
export function unresolvableParameters(
  problems: readonly ParameterProblem[],
): UnresolvableJobParameterException {
  const lines = problems.map(({ where, reason }) => `- ${where}: ${reason}`);
  return new UnresolvableJobParameterException(
    `Expected every parameter of handle(), and of failed() after the error, to name a provider; ${problems.length} did not:\n${lines.join('\n')}`,
  );
}
