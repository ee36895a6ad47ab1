import type { Type } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { QueueConfigurationException } from '../contract/index.js';
import { markedListeners } from '../events/index.js';
import { describe } from '../internal/describe.js';
import type { JobMiddleware, ProviderRef } from '../jobs/index.js';
import { componentsOf, prototypeOf } from '../jobs/scope/index.js';
import type { JobEventListener } from '../worker/index.js';

/** Finds the `@OnJobEvent` methods of all providers and controllers. */
export function discoverListeners(modules: ModulesContainer): readonly JobEventListener[] {
  return componentsOf(modules).flatMap(({ wrapper, host }) => {
    const provider = { name: wrapper.name, wrapper, host };
    return markedListeners(prototypeOf(wrapper)).map(({ method, events }) => ({ provider, method, events }));
  });
}

/** Finds the provider of each middleware class, in any module. */
export function findMiddleware(
  modules: ModulesContainer,
  classes: readonly Type<JobMiddleware>[],
): readonly ProviderRef[] {
  return classes.map((target, index) => {
    const at = `KinetisQueueModule: middleware[${index}]`;
    if (typeof target !== 'function') {
      throw new QueueConfigurationException(
        `${at} must be a provider class, but got ${describe(target)}. If it is undefined, look for a circular import.`,
      );
    }
    if (typeof Reflect.get(target.prototype as object, 'use') !== 'function') {
      throw new QueueConfigurationException(
        `${at}: ${target.name} is not a job middleware. Add a method use(delivery, next) to it.`,
      );
    }
    for (const host of modules.values()) {
      const wrapper = host.providers.get(target);
      if (wrapper !== undefined) return { name: target.name, wrapper, host };
    }
    throw new QueueConfigurationException(
      `${at}: ${target.name} is not a provider. Add it to the providers of the module that has its dependencies.`,
    );
  });
}
